package main

import (
	"errors"
	"os"

	"dunlin/internal/ops/drain"
)

var drainCommand = subcommand{
	name:  "drain",
	short: "Move clients and stream leaders off a server before you stop it",
	usage: []string{"[flags] <server>"},
	about: `Makes the server stop accepting clients, asks its clients to reconnect to other servers, and hands over the leadership
of its streams. Clients that stay are disconnected one by one, over lame_duck_duration. The command waits until all have
left. The server keeps running without clients, until you stop or restart it.

Connect to another server of the system, as a user of the system account.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--json", "", "Print a line of JSON for every change instead of text"},
	}, loginHelp...)}},
	json: []flagHelp{
		{"server", "", "Name of the server"},
		{"clients", "", "Clients that are still connected"},
		{"streams_leader", "", "Replicated streams that it still leads"},
		{"streams_single", "", "Streams without another replica, which are unavailable while it is stopped"},
		{"drained", "", "Whether it may be stopped"},
	},
	run: runDrain,
}

// runDrain moves clients and leaders off a server.
func runDrain(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	var to loginFlags
	asJSON := set.Bool("json", false, "")
	to.add(set)
	if err := parseFlags(set, "drain", args); err != nil {
		return err
	}
	if set.NArg() != 1 {
		return errors.New("dunlin drain needs the name of one server; nats server list shows the names")
	}
	login, err := to.login("dunlin drain")
	if err != nil {
		return err
	}
	ctx, stop := interruptContext()
	defer stop()
	return drain.Run(ctx, login, set.Arg(0), *asJSON, stdout)
}
