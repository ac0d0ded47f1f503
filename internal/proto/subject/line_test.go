package subject

import (
	"bytes"
	"strings"
	"testing"
)

func TestSeparatorsAreFoundAtEveryPosition(t *testing.T) {
	for size := 1; size <= 25; size++ {
		for at := range size {
			for c := range 256 {
				s := bytes.Repeat([]byte{'a'}, size)
				s[at] = byte(c)
				if want := bytes.ContainsAny(s, " \t\r\n"); HasSeparator(s) != want || Fits(string(s)) == want {
					t.Fatalf("%q: separator %v, fits %v", s, HasSeparator(s), Fits(s))
				}
			}
		}
	}
}

func TestEveryCheckHasTheSameLimit(t *testing.T) {
	for size, want := range map[int]bool{0: false, 1: true, LenMax: true, LenMax + 1: false} {
		s := strings.Repeat("a", size)
		if Fits(s) != want || Valid(s) != want || ValidLiteral(s) != want || ValidInterest(s, "") != want {
			t.Errorf("a subject of %d bytes: want %v from every check", size, want)
		}
		if got := ValidInterest("a", s); got != (want || size == 0) {
			t.Errorf("a queue name of %d bytes: %v", size, got)
		}
		if got := ValidShape(s); got != (size > 0) {
			t.Errorf("the shape of %d bytes: %v", size, got)
		}
	}
	for _, bad := range [][2]string{{"a..b", ""}, {"a b", ""}, {">.a", "q"}, {"a", "q\n"}} {
		if ValidInterest(bad[0], bad[1]) {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestShorten(t *testing.T) {
	longest := strings.Repeat("s.", LenMax/2-1) + "ss"
	if got := Shorten([]byte(longest)); string(got) != longest {
		t.Errorf("the longest subject becomes one of %d bytes", len(got))
	}
	long := []byte(longest + "a")
	a, b := Shorten(long), Shorten([]byte(longest+"b"))
	if !ValidLiteral(a) || string(a) == string(b) || string(long) != longest+"a" {
		t.Errorf("the subjects end in %q and %q", a[len(a)-40:], b[len(b)-40:])
	}
}
