package main

import (
	"fmt"
	"os"

	"dunlin/internal/ops/storecheck"
)

var checkStoreCommand = subcommand{
	name:  "check-store",
	short: "Read what a stopped server has stored, and find damage",
	usage: []string{"[flags] [<store_dir>]"},
	about: `Reads all stored messages of a stopped server and checks them for damage.
Without --repair, it changes nothing. The exit code is 1 if any damage remains.
`,
	flags: []section{{"Flags", []flagHelp{
		{"-c, --config", "<file>", "Configuration of the server: its store_dir, and its key if the files are encrypted"},
		{"--json", "", "Print JSON instead of a table"},
		{"--repair", "", "Let streams continue without the unreadable messages. Lists these,\nand keeps the damaged files under another name"},
	}}},
	json: []flagHelp{
		{"streams[].account", "", "Account of a stream"},
		{"streams[].name", "", "Its name"},
		{"streams[].id", "", "Name of its folder"},
		{"streams[].replicas", "", "Replicas that it should have"},
		{"streams[].messages", "", "Messages at its last checkpoint"},
		{"streams[].bytes", "", "Their size in bytes"},
		{"streams[].first_seq", "", "First sequence"},
		{"streams[].last_seq", "", "Last sequence"},
		{"streams[].changes_in_journal", "", "Changes since the checkpoint"},
		{"streams[].damage", "", "What is damaged"},
		{"streams[].repaired", "", "What was damaged, and which messages are lost"},
		{"streams[].aside", "", "Damaged files that a repair has replaced"},
		{"journal", "", "What is damaged in the journal"},
		{"unused", "", "The same, for parts that no stream needs any more"},
		{"bytes", "", "Size of the messages that were read, in bytes"},
	},
	run: runCheckStore,
}

// runCheckStore checks the directory that holds the streams.
func runCheckStore(args []string, _, stdout, stderr *os.File) error {
	set := newFlags()
	var o storecheck.Options
	set.StringVar(&o.ConfigFile, "c", "", "")
	set.StringVar(&o.ConfigFile, "config", "", "")
	set.BoolVar(&o.JSON, "json", false, "")
	set.BoolVar(&o.Repair, "repair", false, "")
	if err := parseFlags(set, "check-store", args); err != nil {
		return err
	}
	if set.NArg() > 1 {
		return fmt.Errorf("unexpected word %q after the folder", set.Arg(1))
	}
	o.Dir = set.Arg(0)
	ctx, stop := interruptContext()
	defer stop()
	return storecheck.Run(ctx, &o, stdout, stderr)
}
