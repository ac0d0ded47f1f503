package wire

import (
	"bytes"
	"strings"
	"testing"
)

// setFieldCases are headers, and their lines before the field K that SetField adds.
var setFieldCases = []struct{ header, want string }{
	{"", "NATS/1.0\r\n"},
	{"NATS/1.0\r\nA: 1\r\nK: old\r\nKK:2\r\nK:\r\n\r\n", "NATS/1.0\r\nA: 1\r\nKK:2\r\n"},
	{"NATS/1.0 404 No Messages\r\n\r\n", "NATS/1.0 404 No Messages\r\n"},
	{"x", "NATS/1.0\r\n"},
	{"\n", "NATS/1.0\r\n"},
	{"NATS/1.0", "NATS/1.0\r\n"},
	{"NATS/1.0\r\nA: 1", "NATS/1.0\r\nA: 1\r\n"},
	{"NATS/1.0\r\nA: 1\r\n", "NATS/1.0\r\nA: 1\r\n"},
	{"NATS/1.0\nA: 1\nK: forged\n\n", "NATS/1.0\r\nA: 1\r\n"},
	{"NATS/1.0\r\n\r\nA: 1\r\n\r\n", "NATS/1.0\r\nA: 1\r\n"},
	{"K: forged\r\nA: 1\r\n\r\n", "NATS/1.0\r\nA: 1\r\n"},
	{"HTTP/1.1 200 OK\r\nA: 1\r\n\r\n", "NATS/1.0\r\nA: 1\r\n"},
}

func TestSetField(t *testing.T) {
	for _, c := range setFieldCases {
		got := SetField([]byte("kept"), []byte(c.header), "K", []byte("v"))
		if want := "kept" + c.want + "K: v\r\n\r\n"; string(got) != want {
			t.Errorf("%q: got %q, want %q", c.header, got, want)
		}
	}
}

// FuzzHeaderFields: any header can be read, and a field that the server sets in it is the only one with its name and
// is found by every reader.
func FuzzHeaderFields(f *testing.F) {
	for _, c := range setFieldCases {
		f.Add([]byte(c.header))
	}
	f.Add([]byte("NATS/1.0\r\nNats-Trace-Dest: a\r\ntraceparent: 00-1-2-01\r\r\n"))
	f.Fuzz(func(t *testing.T, header []byte) {
		_, _, _ = Traced(header), HasTraceParent(header), Field(header, "K")
		if Status(header) != nil && !bytes.HasPrefix(header, []byte("NATS/1.0 ")) {
			t.Errorf("%q has a status", header)
		}
		for name, value := range Fields(header) {
			if strings.Contains(name+value, "\n") {
				t.Errorf("the field %q: %q hides another line", name, value)
			}
		}
		set := SetField(nil, header, "K", []byte("v"))
		text := string(set)
		switch {
		case !strings.HasPrefix(text, "NATS/1.0"), strings.Index(text, "\r\n\r\n") != len(text)-4,
			strings.Count(text, "\n") != strings.Count(text, "\r\n"):
			t.Errorf("%q is malformed", set)
		case string(Field(set, "K")) != "v", strings.Count(text, "\nK:") != 1:
			t.Errorf("%q does not have the field exactly once", set)
		}
		if got, want := DropField(nil, set, "K"), DropField(nil, header, "K"); !bytes.Equal(got, want) {
			t.Errorf("setting and dropping a field gives %q, want %q", got, want)
		}
	})
}

func BenchmarkSetField(b *testing.B) {
	for name, header := range map[string][]byte{"empty": nil, "fields": []byte("NATS/1.0\r\nNats-Msg-Id: 12345678\r\nContent-Type: text/plain\r\n\r\n")} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			dst, value := make([]byte, 0, 256), []byte(`{"acc":"B"}`)
			for b.Loop() {
				SetField(dst, header, "Nats-Request-Info", value)
			}
		})
	}
}
