package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

func completionCommand() *subcommand { // not a variable: it would refer to itself through commands
	return &subcommand{
		name:  "completion",
		short: "Print a completion script for your shell",
		usage: []string{"bash|zsh|fish"},
		about: `Prints a script for the shell. Packages install it; without one, add a line to the file that your shell reads first:

  ~/.bashrc                   source <(dunlin completion bash)
  ~/.zshrc, after compinit    source <(dunlin completion zsh)
  ~/.config/fish/config.fish  dunlin completion fish | source
`,
		words: []string{"bash", "zsh", "fish"},
		run:   runCompletion,
	}
}

// completions write the script for each shell.
var completions = map[string]func(*strings.Builder, []*subcommand){"bash": completeBash, "zsh": completeZsh, "fish": completeFish}

func runCompletion(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	if err := parseFlags(set, "completion", args); err != nil {
		return err
	}
	write := completions[set.Arg(0)]
	if write == nil || set.NArg() != 1 {
		return errors.New("dunlin completion needs the name of a shell: bash, zsh or fish")
	}
	var b strings.Builder
	write(&b, completionTargets())
	_, err := io.WriteString(stdout, b.String())
	return err
}

// completionTargets returns all commands. The first has no name: it is the server itself, and the names of the others may
// follow it.
func completionTargets() []*subcommand {
	server := &subcommand{flags: sections}
	for _, c := range commands() {
		server.words = append(server.words, c.name)
	}
	return append([]*subcommand{server}, commands()...)
}

// eachFlag calls f with each name of each flag. The value is "" for a switch.
func (c *subcommand) eachFlag(f func(name, value, text string)) {
	if c.name != "" {
		f("--help", "", "Explain this command")
	}
	for _, s := range c.flags {
		for _, one := range s.flags {
			for name := range strings.SplitSeq(one.names, ", ") {
				if strings.HasPrefix(name, "-") {
					f(name, one.value, strings.ReplaceAll(one.text, "\n", " "))
				}
			}
		}
	}
}

// isFile reports whether a flag takes a file or directory.
func isFile(value string) bool { return value == "<file>" || value == "<dir>" }

// flagsWithValues returns the flags that take a file, and those that take another value, each separated by spaces.
func (c *subcommand) flagsWithValues() (files, values string) {
	c.eachFlag(func(name, value, _ string) {
		if isFile(value) {
			files += " " + name
		} else if value != "" {
			values += " " + name
		}
	})
	return strings.TrimSpace(files), strings.TrimSpace(values)
}

func completeBash(b *strings.Builder, all []*subcommand) {
	b.WriteString(`# bash completion for dunlin, made by "dunlin completion bash"
_dunlin() {
	local words files values word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]}
	case $([ "$COMP_CWORD" -gt 1 ] && echo "${COMP_WORDS[1]}") in
`)
	for _, c := range append(slices.Clone(all[1:]), all[0]) {
		words := slices.Clone(c.words)
		c.eachFlag(func(name, _, _ string) { words = append(words, name) })
		files, values := c.flagsWithValues()
		fmt.Fprintf(b, "\t%s)\n\t\twords=%q\n\t\tfiles=%q\n\t\tvalues=%q\n\t\t;;\n", cmp.Or(c.name, "*"), strings.Join(words, " "), files, values)
	}
	b.WriteString(`	esac
	COMPREPLY=()
	case " $files " in *" $before "*) return ;; esac # bash completes files itself
	case " $values " in *" $before "*) compopt +o default; return ;; esac
	mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}
complete -o default -F _dunlin dunlin
`)
}

// singleQuote puts text between single quotes, and replaces those in it with escape.
func singleQuote(text, escape string) string {
	return "'" + strings.ReplaceAll(text, "'", escape) + "'"
}

func completeZsh(b *strings.Builder, all []*subcommand) {
	b.WriteString(`#compdef dunlin
# zsh completion for dunlin, made by "dunlin completion zsh"
_dunlin() {
	local -a names flags files values
	local command=
	(( CURRENT > 2 )) && command=$words[2]
	case $command in
`)
	short := map[string]string{}
	for _, c := range all {
		short[c.name] = c.short
	}
	for _, c := range append(slices.Clone(all[1:]), all[0]) {
		fmt.Fprintf(b, "\t%s)\n\t\tnames=(", cmp.Or(c.name, "*"))
		for _, word := range c.words {
			b.WriteString("\n\t\t\t" + singleQuote(word+":"+short[word], `'\''`))
		}
		b.WriteString("\n\t\t)\n\t\tflags=(")
		c.eachFlag(func(name, _, text string) {
			b.WriteString("\n\t\t\t" + singleQuote(name+":"+strings.ReplaceAll(text, ":", `\:`), `'\''`))
		})
		files, values := c.flagsWithValues()
		fmt.Fprintf(b, "\n\t\t)\n\t\tfiles=(%s)\n\t\tvalues=(%s)\n\t\t;;\n", files, values)
	}
	b.WriteString(`	esac
	(( $files[(Ie)$words[CURRENT-1]] )) && { _files; return }
	(( $values[(Ie)$words[CURRENT-1]] )) && return
	_describe 'command' names || _describe -o 'flag' flags || _files
}
if [ "$funcstack[1]" = _dunlin ]; then _dunlin "$@"; else compdef _dunlin dunlin; fi
`)
}

func completeFish(b *strings.Builder, all []*subcommand) {
	b.WriteString("# fish completion for dunlin, made by \"dunlin completion fish\"\n")
	names := strings.Join(all[0].words, " ")
	for _, c := range all {
		when := "__fish_seen_subcommand_from " + c.name
		if c.name == "" {
			when = "not __fish_seen_subcommand_from " + names
		}
		for _, word := range c.words {
			text := ""
			if i := slices.IndexFunc(all, func(other *subcommand) bool { return other.name == word }); i > 0 {
				text = " -d " + singleQuote(all[i].short, `\'`)
			}
			fmt.Fprintf(b, "complete -c dunlin -f -n %s -a %s%s\n", singleQuote(when, ""), word, text)
		}
		c.eachFlag(func(name, value, text string) {
			kind := "-l " + strings.TrimPrefix(name, "--")
			if one, ok := strings.CutPrefix(name, "-"); ok && len(one) == 1 {
				kind = "-s " + one
			} else if ok && one[0] != '-' {
				kind = "-o " + one
			}
			if isFile(value) {
				kind += " -r -F"
			} else if value != "" {
				kind += " -x"
			}
			fmt.Fprintf(b, "complete -c dunlin -n %s %s -d %s\n", singleQuote(when, ""), kind, singleQuote(text, `\'`))
		})
	}
}
