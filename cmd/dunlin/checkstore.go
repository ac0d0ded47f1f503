package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"text/tabwriter"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/output"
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

var errDamaged = errors.New("some data is damaged. A running server repairs streams with replicas from the other servers within hours. For others, restore the folder from a backup, or let them continue without the lost messages: --repair")

// runCheckStore checks the folder that holds the streams.
func runCheckStore(args []string, _, stdout, stderr *os.File) error {
	set := newFlags()
	file, asJSON, repair := "", false, false
	set.StringVar(&file, "c", "", "")
	set.StringVar(&file, "config", "", "")
	set.BoolVar(&asJSON, "json", false, "")
	set.BoolVar(&repair, "repair", false, "")
	if err := parseFlags(set, "check-store", args); err != nil {
		return err
	}
	if set.NArg() > 1 {
		return fmt.Errorf("unexpected word %q after the folder", set.Arg(1))
	}
	dir, keys, err := storeOf(file, set.Arg(0))
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	bar := output.NewProgressBar(stderr)
	found, err := jetstream.Check(ctx, disk.OS, dir, keys, repair, func(read, all int64) {
		bar.Show(uint64(read), uint64(all), fmt.Sprintf("%d of %d MB", read>>20, all>>20))
	})
	bar.Clear()
	if err != nil {
		return err
	}
	if asJSON {
		err = output.WriteJSON(stdout, found)
	} else {
		err = printChecked(stdout, found)
	}
	if err == nil && found.Damaged() {
		err = errDamaged
	}
	return err
}

// storeOf finds the folder that holds the streams, and the keys to its files.
func storeOf(file, dir string) (string, vault.Keys, error) {
	o := config.New()
	if file != "" {
		var err error
		if o, err = config.Load(file); err != nil {
			return "", vault.Keys{}, err
		}
	}
	if dir == "" {
		var err error
		if dir, err = o.StreamsDir(); err != nil {
			return "", vault.Keys{}, err
		}
	}
	if inner := filepath.Join(dir, "streams"); isDir(inner) {
		dir = inner
	}
	return dir, vault.Keys{Now: o.Streams.Key, Previous: o.Streams.PreviousKey}, nil
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func printChecked(to io.Writer, found *jetstream.Checked) error {
	t := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "ACCOUNT\tSTREAM\tREPLICAS\tMESSAGES\tBYTES\tFIRST\tLAST\tNEWER CHANGES\tSTATE")
	for _, s := range found.Streams {
		state := "ok"
		if len(s.Damage) > 0 {
			state = "damaged"
		} else if len(s.Repaired) > 0 {
			state = "repaired"
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", s.Account, s.Name, s.Replicas, s.Messages, s.Bytes, s.First, s.Last, s.Changes, state)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, text := range found.Journal {
		fmt.Fprintln(to, text)
	}
	for _, text := range found.Unused {
		fmt.Fprintf(to, "%s; no stream needs it any more\n", text)
	}
	for _, s := range found.Streams {
		for _, text := range s.Damage {
			fmt.Fprintf(to, "Stream %q of account %q: %s\n", s.Name, s.Account, text)
		}
		for _, text := range s.Repaired {
			fmt.Fprintf(to, "Stream %q of account %q is repaired: %s\n", s.Name, s.Account, text)
		}
		for _, name := range s.Aside {
			fmt.Fprintf(to, "Stream %q of account %q: %s is a damaged file that a repair has replaced; delete it when you no longer need it\n", s.Name, s.Account, name)
		}
	}
	return nil
}
