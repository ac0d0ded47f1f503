package wire

import (
	"strings"
	"testing"

	"dunlin/internal/proto/subject"
)

func TestCheck(t *testing.T) {
	longest := strings.Repeat("s", subject.LenMax)
	for _, c := range []struct {
		subj, reply string
		size, limit int
		want        error
	}{
		{"a", "", 5, 5, nil}, {longest, longest, 1 << 30, -1, nil}, {"a..*", "b.>", 0, 0, nil},
		{"", "", 0, 5, ErrSubject}, {"a\r\nb", "", 0, 5, ErrSubject}, {longest + "s", "", 0, 5, ErrSubject},
		{"a", "b c", 0, 5, ErrReply}, {"a", longest + "s", 0, 5, ErrReply}, {"a", "b", 6, 5, ErrMaxPayload},
	} {
		if got := Check([]byte(c.subj), []byte(c.reply), c.size, c.limit); got != c.want {
			t.Errorf("%.20q %.20q, %d of %d bytes: %v, want %v", c.subj, c.reply, c.size, c.limit, got, c.want)
		}
	}
}

func TestValidField(t *testing.T) {
	for field, want := range map[[2]string]bool{
		{"Name", "a value: é"}: true, {"Name", ""}: true,
		{"", "v"}: false, {"a b", "v"}: false, {"a:b", "v"}: false, {"é", "v"}: false, {"a", "v\n"}: false, {"a", "\rv"}: false,
	} {
		if ValidField(field[0], field[1]) != want {
			t.Errorf("%q: want %v", field, want)
		}
	}
}

// TestParserLimitsSubjects: a raised MaxControlLine does not raise the limit for subjects.
func TestParserLimitsSubjects(t *testing.T) {
	longest := strings.Repeat("s", subject.LenMax)
	for words, want := range map[string]error{longest + " " + longest: nil, longest + "s": ErrSubject, "a\t" + longest + "s": ErrReply} {
		for _, line := range []string{"PUB " + words + " 1", "HPUB " + words + " 1 1"} {
			p := Parser{MaxControlLine: 1 << 20, MaxPayload: -1}
			if _, _, err := p.Next([]byte(line + "\r\nx\r\n")); err != want {
				t.Errorf("%.20q: %v, want %v", line, err, want)
			}
		}
	}
}

func TestComposeEscapesSubjects(t *testing.T) {
	for subj, want := range map[string]string{"a.b%\f": "a.b%\f", "s\r\nSECOND LINE\t": "s%0D%0ASECOND%20LINE%09", "": "%00"} {
		var m Msg
		m.Compose(nil, []byte(subj), nil, nil, []byte("x"))
		if got := string(m.Append(nil, "1")); got != "MSG "+want+" 1 1\r\nx\r\n" {
			t.Errorf("%q is delivered as %q", subj, got)
		}
	}
}
