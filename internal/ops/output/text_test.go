package output

import "testing"

func TestText(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Ink{On: true}.Heading("a"), "\x1b[1ma\x1b[0m"},
		{Ink{On: true}.Heading(""), ""},
		{Ink{}.Heading("a"), "a"},
		{Printable(" é\x1b[2J\nb\n"), "é?[2J?b"},
		{Count(0, "stream"), "0 streams"},
		{Count(1, "stream"), "1 stream"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
