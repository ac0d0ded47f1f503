package main

import (
	"errors"
	"fmt"
	"os"

	"dunlin/internal/ops/migrate"
	"dunlin/internal/ops/remote"
)

var migrateCommand = subcommand{
	name:  "migrate",
	short: "Move the streams of an account here from other servers",
	usage: []string{"--from <url> --to <url> [flags]"},
	about: `Moves all streams of an account, with their consumers, from one server or cluster to another while clients work.
It copies the streams, keeps the copies up to date, and switches over when you say so. After an interruption, run the
same command again. The old side keeps its messages.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--from", "<url,url>", "Servers that have the streams, nats://user:password@host:4222"},
		{"--to", "<url,url>", "Servers that get them"},
		{"--dry-run", "", "List the streams, and change nothing"},
		{"--switch", "", "Switch over without asking, as soon as both sides are equal"},
		{"--json", "", "Print JSON at the end instead of text, and ask nothing"},
		{"--replicas", "<number>", "Replicas of the new streams (default: as many as before; 1 if the new\nserver is not in a cluster)"},
		{"--from-creds", "<file>", "Credentials for the old side"},
		{"--to-creds", "<file>", "Credentials for the new side"},
	}, tlsHelp...)}},
	json: []flagHelp{
		{"streams[].name", "", "Name of a stream"},
		{"streams[].state", "", "to move, interrupted or moved"},
		{"streams[].messages", "", "Its messages, on the new side if it has moved"},
		{"streams[].bytes", "", "Their size in bytes"},
		{"streams[].consumers", "", "Its consumers"},
	},
	run: runMigrate,
}

// runMigrate moves streams from one server or cluster to another.
func runMigrate(args []string, stdin, stdout, stderr *os.File) error {
	f, set := new(migrate.Command), newFlags()
	o, to := &f.Options, tlsFlags{}
	o.From.Name, o.To.Name = "dunlin migrate", "dunlin migrate"
	set.StringVar(&o.From.URLs, "from", "", "")
	set.StringVar(&o.To.URLs, "to", "", "")
	set.BoolVar(&f.DryRun, "dry-run", false, "")
	set.BoolVar(&f.Switch, "switch", false, "")
	set.BoolVar(&f.JSON, "json", false, "")
	set.IntVar(&o.Replicas, "replicas", 0, "")
	set.StringVar(&o.From.Credentials, "from-creds", "", "")
	set.StringVar(&o.To.Credentials, "to-creds", "", "")
	to.add(set)
	if err := parseFlags(set, "migrate", args); err != nil {
		return err
	}
	switch {
	case set.NArg() > 0:
		return fmt.Errorf("unexpected word %q; dunlin migrate --help lists the flags", set.Arg(0))
	case o.From.URLs == "" || o.To.URLs == "":
		return errors.New("dunlin migrate needs --from and --to, such as --from nats://old:4222 --to nats://new:4222")
	}
	config, err := remote.TLSConfig(to.ca, to.cert, to.key)
	if err != nil {
		return err
	}
	o.From.TLS, o.To.TLS = config, config
	ctx, stop := interruptContext()
	defer stop()
	return f.Run(ctx, stdin, stdout, stderr)
}
