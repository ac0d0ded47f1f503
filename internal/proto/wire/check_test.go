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
