package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"dunlin/internal/base/version"
)

func manCommand() *subcommand { // not a variable: it would refer to itself through commands
	return &subcommand{
		name:  "man",
		short: "Print the manual page",
		about: `Prints the page that "man dunlin" shows where a package or "make install" has installed it. To read it:

  dunlin man | man -l -
`,
		usage: []string{""},
		run: func(args []string, _, stdout, _ *os.File) error {
			set := newFlags()
			if err := parseFlags(set, "man", args); err != nil {
				return err
			}
			_, err := io.WriteString(stdout, manual())
			return err
		},
	}
}

// roff is a manual page. Its methods escape the text they write.
type roff struct{ strings.Builder }

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n.", "\n\\&.")

func (r *roff) text(s string) { r.WriteString(roffEscapes.Replace(strings.TrimSpace(s)) + "\n") }

// paragraphs writes text with the layout of the help: indented lines keep their line breaks.
func (r *roff) paragraphs(s string) {
	for part := range strings.SplitSeq(strings.Trim(s, "\n"), "\n\n") {
		r.WriteString(".PP\n")
		if strings.HasPrefix(part, "  ") {
			r.WriteString(".nf\n" + roffEscapes.Replace(part) + "\n.fi\n")
		} else {
			r.text(part)
		}
	}
}

func (r *roff) flags(list []section) {
	for _, s := range list {
		r.WriteString(".PP\n.B " + roffEscapes.Replace(s.title) + "\n")
		for _, f := range s.flags {
			r.WriteString(".TP\n\\fB" + roffEscapes.Replace(f.names) + "\\fR")
			if f.value != "" {
				r.WriteString(" \\fI" + roffEscapes.Replace(f.value) + "\\fR")
			}
			r.WriteString("\n")
			r.text(f.text)
		}
	}
}

// manual returns the page for the program and its commands.
func manual() string {
	r := new(roff)
	fmt.Fprintf(r, `.\" made by "dunlin man"
.TH DUNLIN 1 "" "dunlin %s"
.SH NAME
dunlin \- a messaging server for NATS clients
.SH SYNOPSIS
.B dunlin
[\fIflags\fR]
.br
.B dunlin
\fIcommand\fR [\fIflags\fR]
.SH DESCRIPTION
`, version.Dunlin)
	r.paragraphs("Without a command, it serves: without flags on port 4222. Flags win over the configuration file.")
	r.WriteString(".SH FLAGS\n")
	r.flags(sections)
	r.WriteString(".SH COMMANDS\n")
	for _, c := range commands() {
		r.WriteString(".SS " + roffEscapes.Replace(c.name) + "\n")
		r.text(c.short + ".")
		r.WriteString(".PP\n")
		for n, usage := range c.usage {
			if n > 0 {
				r.WriteString(".br\n")
			}
			r.WriteString("\\fBdunlin " + roffEscapes.Replace(c.name) + "\\fR " + roffEscapes.Replace(usage) + "\n")
		}
		r.paragraphs(c.about)
		r.flags(c.sections())
	}
	r.WriteString(`.SH EXIT STATUS
0 after an orderly end; 1 if something was wrong, which standard error or the log explains; 3 if the file of \-\-test_reload takes a restart.
.SH FILES
.TP
.I /etc/dunlin/dunlin.conf
configuration of the service that packages install
`)
	return r.String()
}
