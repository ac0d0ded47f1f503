package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
)

// newFlags returns an empty set of flags for a command, which prints its own help.
func newFlags() *flag.FlagSet {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.Usage = func() {}
	return set
}

// helpWanted is flag.ErrHelp together with the flags that the command accepts, which a test compares with its help.
type helpWanted struct{ accepted *flag.FlagSet }

func (helpWanted) Error() string { return flag.ErrHelp.Error() }
func (helpWanted) Unwrap() error { return flag.ErrHelp }

// parseFlags reads the flags of a command, before and after its other arguments. It returns flag.ErrHelp if the user
// asked for help.
func parseFlags(set *flag.FlagSet, command string, args []string) error {
	var words []string
	for {
		err := set.Parse(args)
		if errors.Is(err, flag.ErrHelp) {
			return helpWanted{set}
		}
		if err != nil {
			text := strings.Replace(err.Error(), "parse error", "expected a number, or true or false for a switch", 1)
			return fmt.Errorf("%s; dunlin %s --help lists the flags", text, command)
		}
		rest := set.Args()
		if seen := len(args) - len(rest); len(rest) == 0 || seen > 0 && args[seen-1] == "--" {
			return set.Parse(append(append([]string{"--"}, words...), rest...))
		}
		words, args = append(words, rest[0]), rest[1:]
	}
}
