package main

import (
	"os"

	"dunlin/internal/ops/auditreport"
	"dunlin/internal/ops/remote"
)

var auditCommand = subcommand{
	name:  "audit",
	short: "Find what is wrong on all servers, and what to do about it",
	usage: []string{"[flags] [<url>]"},
	about: `Finds problems on all servers, present and approaching, and says how to solve them. It asks the monitoring port of one
server, by default ` + remote.DefaultMonitor + `, and changes nothing.
The exit code is 1 after a critical finding or a warning.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--json", "", "Print JSON instead of text"},
	}, tlsHelp...)}},
	json: []flagHelp{
		{"now", "", "When the servers were asked"},
		{"servers", "", "Names of those that answered"},
		{"checks", "", "How many checks were made"},
		{"findings[].check", "", "Name of the check, the same in all versions"},
		{"findings[].severity", "", "critical, warning or note"},
		{"findings[].finding", "", "What is wrong"},
		{"findings[].places", "", "Where: servers, streams, accounts and so on"},
		{"findings[].reason", "", "Why it matters"},
		{"findings[].remedy", "", "What to do"},
	},
	run: runAudit,
}

// runAudit prints the findings of an audit of a running system.
func runAudit(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	asJSON := set.Bool("json", false, "")
	var to tlsFlags
	to.add(set)
	if err := parseFlags(set, "audit", args); err != nil {
		return err
	}
	monitor, err := to.monitor(set)
	if err != nil {
		return err
	}
	ctx, stop := interruptContext()
	defer stop()
	return auditreport.Run(ctx, monitor, *asJSON, stdout)
}
