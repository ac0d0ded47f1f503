package config

import (
	"fmt"
	"slices"
	"strings"
)

// Reference gives docs/configuration.md, from the table that the reader uses.
func Reference() string {
	var b strings.Builder
	b.WriteString(referenceIntro)
	b.WriteString("\n## Top level\n\n")
	w := &referenceWriter{b: &b, seen: make(map[*schema]string)}
	w.table(&top, "")
	for len(w.queue) > 0 {
		s := w.queue[0]
		w.queue = w.queue[1:]
		fmt.Fprintf(&b, "\n## %s\n\n", cell(s.path))
		w.table(s.schema, s.path)
	}
	return b.String()
}

type referenceWriter struct {
	b     *strings.Builder
	seen  map[*schema]string // the section of each block
	queue []*referenceSection
}

type referenceSection struct {
	schema *schema
	path   string
}

func (w *referenceWriter) table(s *schema, path string) {
	keys := slices.Clone(s.keys)
	if s.free != nil {
		keys = append(keys, s.free)
	}
	w.b.WriteString("| key | takes | default | reload | what it does |\n|---|---|---|---|---|\n")
	for _, k := range keys {
		names := make([]string, 0, 1+len(k.alias))
		for _, n := range k.names() {
			names = append(names, "`"+n+"`")
		}
		reload := k.sometimes
		switch {
		case reload != "":
		case k.lasting:
			reload = "yes, but not on or off"
		case k.reload:
			reload = "yes"
		case path == "" || k.restart:
			reload = "restart"
		}
		doc := k.doc
		if k.ignored != "" {
			doc += " *No effect:* " + k.ignored + "."
		}
		if k.inner != nil {
			doc += " Keys: [" + w.section(k, path) + "](#" + anchor(w.section(k, path)) + ")."
		}
		fmt.Fprintf(w.b, "| %s | %s | %s | %s | %s |\n", strings.Join(names, ", "), cell(k.expected()), cell(k.def), reload, cell(doc))
	}
}

// section names the part of the reference that describes the block of k, and
// puts it into the queue the first time.
func (w *referenceWriter) section(k *key, path string) string {
	if name, ok := w.seen[k.inner]; ok {
		return name
	}
	name := k.name
	if path != "" {
		name = path + "." + k.name
	}
	if k.inner.section != "" {
		name = k.inner.section
	}
	w.seen[k.inner] = name
	w.queue = append(w.queue, &referenceSection{schema: k.inner, path: name})
	return name
}

// anchor is the name that GitHub gives a heading.
func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '_', r == '-':
			return r
		case r >= 'A' && r <= 'Z':
			return r + 'a' - 'A'
		case r == ' ':
			return '-'
		}
		return -1
	}, heading)
}

func cell(s string) string {
	return strings.NewReplacer("|", `\|`, "<", "&lt;", ">", "&gt;").Replace(s)
}

const referenceIntro = `# Configuration

<!-- Written by: go test ./internal/ops/config -run TestReference -update -->

` + "`dunlin -c file`" + ` reads a configuration file in the language of nats-server; its files work unchanged. ` + "`dunlin -t -c file`" + ` only
[checks it](operations.md#start). Flags on the command line override the file; ` + "`dunlin --help`" + ` lists them.

## The language

` + "```" + `
# a comment, like everything behind // (after a value, both need a blank in front)
port: 4222                      # "key: value", "key = value" and "key value" mean the same
max_payload = 1MB; debug on     # a line break, ";" or "," ends a value
server_name "east-1"            # quotes if a value contains blanks or separators
PUBLIC_IP: "10.0.0.7"           # a variable: any name that is not a key
client_advertise: $PUBLIC_IP    # its value, from the enclosing maps or else from the environment
authorization {                 # maps need no ":"
  users [                       # line breaks or "," separate the elements
    { user: joe, password: $JOES_PASSWORD }
  ]
}
include "./accounts.conf"       # relative to this file; also allowed in maps
` + "```" + `

- Keys are not case sensitive. If a key is given twice, the last one counts.
- Strings: bare words, ` + "`\"with \\t \\n \\r \\\" \\\\ \\x41 escapes\"`" + `, ` + "`'taken literally'`" + `, and blocks from ` + "`(`" + ` to a ` + "`)`" + ` alone in the first column.
- Integers may have a suffix: ` + "`k m g t p e`" + ` are powers of 1000, and powers of 1024 with ` + "`b`" + `, ` + "`i`" + ` or ` + "`ib`" + ` behind them (` + "`8MB`" + `).
- Booleans: ` + "`true yes on`" + `, ` + "`false no off`" + `. Dates: ` + "`2006-01-02T15:04:05Z`" + `.
- Durations are strings with a unit (` + "`\"1m30s\"`" + `). A bare number means seconds and causes a warning.
- bcrypt hashes (` + "`$2a$...`" + `) need no quotes. Windows paths need no escaping: ` + "`\"C:\\nats\\server.pem\"`" + `.
- ` + "`${NAME}`" + ` is the same as ` + "`$NAME`" + ` and also works inside a word or a URL: ` + "`nats://east:${PASSWORD}@n1:6222`" + `, where reserved characters of the value are escaped.
  In double quotes variables are replaced in URLs only, in single quotes never.
- An environment variable holds one value, such as ` + "`8MB`" + ` or ` + "`[a, b]`" + `. Anything else is a string: ` + "`two words`" + `.
- The file is in UTF-8 or UTF-16, with any line endings. JSON works, too.
- The digest that ` + "`-t`" + ` prints, and ` + "`/varz`" + ` shows as ` + "`config_digest`" + `, depends on the settings, not on how they are written.

## Hashes of accounts

These functions stand for one token: the hash that identifies an account in the subjects of acknowledgements with ` + "`js_ack_fc_v2`" + `. They also work in account JWTs, but not in
permissions or in the transforms of streams.

| function | account | where |
|---|---|---|
| ` + "`{{account-hash()}}`" + ` | the own one | mappings, exports, imports, ` + "`deny_imports`" + ` and ` + "`deny_exports`" + ` |
| ` + "`{{account-hash-import()}}`" + ` | the one that exports | imports |
| ` + "`{{account-hash-leaf-remote()}}`" + ` | the one at the hub | ` + "`deny_imports`" + ` and ` + "`deny_exports`" + ` |

## Reading the tables

- *reload* says whether a reload can change the key while the server runs (` + "`dunlin --signal reload`" + `). Keys inside a block follow the block's
  rule, unless they have their own. A reload that changes a key marked *restart* is refused as a whole.
- *No effect* marks keys that are read and checked, so that a file for nats-server is accepted. ` + "`-t`" + ` and the log warn about each one that is set, and about keys
  that have no effect where they are, such as ` + "`handshake_first`" + ` in ` + "`cluster.tls`" + ` or an ` + "`mqtt`" + ` block without a port. These warnings do not change the exit code.
`
