// Command dunlin is the server.
//
//	dunlin                    serve on port 4222
//	dunlin -c dunlin.conf     serve with a configuration file
//	dunlin -t -c dunlin.conf  only check the file
//	dunlin --signal reload    tell the running server to read its file again
//	dunlin dev                run a cluster on this machine; dunlin -h lists the other commands
//
// The server accepts all flags of nats-server; dunlin -h lists them. The exit code is 0 after a clean shutdown and 1 if
// something was wrong, which is then printed to standard error, one problem per line. With --test_reload, it is 3 if
// the new configuration is valid but takes a restart.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"dunlin/internal/base/version"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dev"
	"dunlin/internal/ops/process"
)

// program starts each message, and is the process name that --signal looks for.
const program = "dunlin"

// exitRestart is the exit code of --test_reload for a change that takes a restart.
const exitRestart = 3

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

func run(args []string, stdout, stderr *os.File) int {
	if err := dispatch(args, stdout, stderr); err != nil {
		complain(stderr, err)
		if errors.Is(err, config.ErrRestart) {
			return exitRestart
		}
		return 1
	}
	return 0
}

func dispatch(args []string, stdout, stderr *os.File) error {
	if len(args) > 0 {
		for _, c := range commands() {
			if c.name == args[0] {
				return c.start(args[1:], os.Stdin, stdout, stderr)
			}
		}
	}
	if len(args) > 0 && args[0] == dev.NodeCommand {
		return runDevProcess(args[1:], os.Stdin, stdout, stderr)
	}
	flags, err := config.ParseFlags(args)
	if err != nil {
		return err
	}
	switch {
	case flags.Help:
		return printHelp(stdout)
	case flags.HelpTLS:
		return printHelpTLS(stdout)
	case flags.Version:
		return printVersion(stdout)
	case flags.Signal != "":
		sender := process.Sender{Program: program, Called: filepath.Base(os.Args[0])}
		return sender.Send(flags.Signal)
	case flags.Test:
		return check(flags, stderr)
	}
	return serve(flags, stderr)
}

// complain prints an error. Joined errors get a line each.
func complain(w io.Writer, err error) {
	for line := range strings.Lines(err.Error()) {
		if line = strings.TrimRight(line, "\r\n"); line != "" {
			fmt.Fprintf(w, "%s: %s\n", program, line)
		}
	}
}

func printVersion(w io.Writer) error {
	commit := version.Commit()
	if commit != "" {
		commit = ", commit " + commit
	}
	_, err := fmt.Fprintf(w, "%s: v%s (NATS %s%s)\n", program, version.Dunlin, version.NATS, commit)
	return err
}

// check reads a configuration as a server would and prints the verdict to stderr, where scripts written for nats-server
// expect it.
func check(flags *config.Flags, stderr io.Writer) error {
	opts, err := load(flags, false)
	if err != nil {
		return err
	}
	printCautions(stderr, opts)
	verdict := fmt.Sprintf("%s: configuration file %s is valid (%s)\n", program, flags.ConfigFile, opts.ConfigDigest)
	if flags.TestReload != "" {
		if err := checkReload(flags, opts, stderr); err != nil {
			return err
		}
		verdict += fmt.Sprintf("%s: configuration file %s can be reloaded\n", program, flags.TestReload)
	}
	_, err = io.WriteString(stderr, verdict)
	return err
}

// checkReload reads the file named by --test_reload as a server that runs with opts would at a reload.
func checkReload(flags *config.Flags, opts *config.Options, stderr io.Writer) error {
	reloading := *flags
	reloading.ConfigFile, reloading.Test = flags.TestReload, false
	next, err := load(&reloading, false)
	if err != nil {
		return err
	}
	printCautions(stderr, next)
	next.ServerName = cmp.Or(next.ServerName, opts.ServerName) // a running server keeps its name
	_, err = config.CheckReload(opts, next)
	return err
}

func printCautions(w io.Writer, opts *config.Options) {
	for _, warning := range opts.Warnings { // only the file of --test_reload can have any
		fmt.Fprintf(w, "%s: warning: %s\n", program, warning)
	}
	for _, text := range opts.Cautions() {
		fmt.Fprintf(w, "%s: warning: %s\n", program, text)
	}
}
