package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"dunlin/internal/ops/output"
)

// subcommand is a word after "dunlin" that does something other than serve. Its help, manual page and completion are
// all made from these fields, so they always agree.
type subcommand struct {
	name  string
	short string   // what it does, for the list of commands
	usage []string // what may follow the name
	about string
	flags []section
	words []string   // for completion: words that may follow the name
	json  []flagHelp // fields in the output of --json; a test compares them with it
	// run returns flag.ErrHelp if the user asked for help.
	run func(args []string, stdin, stdout, stderr *os.File) error
}

// commands returns all commands, in the order of the help.
func commands() []*subcommand {
	return []*subcommand{&devCommand, &topCommand, &benchCommand, &auditCommand, &drainCommand, &mqttCommand, &migrateCommand, &checkStoreCommand, completionCommand(), manCommand()}
}

// start runs a command, or prints its help.
func (c *subcommand) start(args []string, stdin, stdout, stderr *os.File) error {
	err := c.run(args, stdin, stdout, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return c.help(stdout, output.InkFor(stdout))
	}
	return err
}

func (c *subcommand) sections() []section {
	if len(c.json) == 0 {
		return c.flags
	}
	return append(slices.Clone(c.flags), section{"Fields of --json", c.json})
}

func (c *subcommand) help(to io.Writer, i output.Ink) error {
	var b strings.Builder
	for n, usage := range c.usage {
		title := i.Heading("Usage:")
		if n > 0 {
			title = "      "
		}
		fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s dunlin %s %s", title, c.name, usage)))
	}
	b.WriteString("\n" + c.about)
	for _, s := range c.sections() { // names of fields are much longer than those of flags
		writeSections(&b, i, []section{s})
	}
	_, err := io.WriteString(to, b.String())
	return err
}

// interruptContext returns a context that Ctrl-C or SIGTERM cancels.
func interruptContext() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
}
