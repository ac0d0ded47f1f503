package output

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	"dunlin/internal/ops/logging"
)

// Ink adds colours if the text goes to a terminal.
type Ink struct{ On bool }

// InkFor returns the Ink that suits a file.
func InkFor(f *os.File) Ink { return Ink{logging.WantsColour(f)} }

// Paint wraps s in an SGR code, such as "1;31" for bold red.
func (i Ink) Paint(code, s string) string {
	if !i.On || s == "" {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// Heading makes s bold.
func (i Ink) Heading(s string) string { return i.Paint("1", s) }

// Flag colours something that the user can type.
func (i Ink) Flag(s string) string { return i.Paint("32", s) }

// Value colours an address, a path or another value.
func (i Ink) Value(s string) string { return i.Paint("33", s) }

// Printable keeps names chosen by users from sending control characters to the terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, strings.TrimSpace(text))
}

// Count writes a number of things, with the right plural.
func Count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// WriteJSON prints v indented, for people and programs.
func WriteJSON(to io.Writer, v any) error {
	text := json.NewEncoder(to)
	text.SetIndent("", "  ")
	return text.Encode(v)
}
