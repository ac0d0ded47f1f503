package stream_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/plainstore"

	"github.com/cockroachdb/datadriven"
)

// start is the time at the beginning of each script.
var start = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

type script struct {
	store   *plainstore.Store
	machine *stream.Machine
	now     time.Time
	wanted  map[string]bool // subjects that consumers filter by
	first   bool            // use the settings of the first versions, which had no rules
}

func (s *script) Apply(int64, []byte) error { return nil }
func (s *script) Expiring(uint64)           {}

func (s *script) Wants(subject []byte) bool { return s.wanted[string(subject)] }

func (s *script) Release() error { return nil }

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "stream" {
				*s = script{store: &plainstore.Store{}, now: start, wanted: map[string]bool{}, first: d.HasArg("first-rules")}
				s.machine = stream.New(s.store, s)
				return s.configure(t, d.Input)
			}
			var out strings.Builder
			for line := range strings.Lines(d.Input) {
				out.WriteString(s.run(t, strings.TrimSpace(line)))
			}
			return out.String()
		})
	})
}

// configure reads settings, with the defaults of a stream for all subjects.
func (s *script) configure(t *testing.T, text string) string {
	config := jsapi.StreamConfig{
		Name: "S", Subjects: []string{">"}, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: -1, MaxMsgSize: -1, Duplicates: 2 * time.Minute,
	}
	if err := json.Unmarshal([]byte("{"+text+"}"), &config); err != nil {
		t.Fatal(err)
	}
	command, err := stream.Settings(s.now.UnixNano(), &config)
	if s.first {
		command, err = json.Marshal(&config)
		command = append(stream.Begin(nil, stream.KindSettings, s.now.UnixNano()), command...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.apply(t, command)
}

func (s *script) apply(t *testing.T, command []byte) (text string) {
	out, err := s.machine.Apply(command)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Results {
		switch {
		case r.Err != nil:
			text += fmt.Sprintf("%d %s\n", r.Err.ErrCode, r.Err.Description)
		case r.Duplicate:
			text += fmt.Sprintf("duplicate of %d\n", r.Seq)
		case r.Value != "":
			text += fmt.Sprintf("%d, value %s\n", r.Seq, r.Value)
		case r.Purged > 0:
			text += fmt.Sprintf("purged %d\n", r.Purged)
		case r.Seq > 0:
			text += fmt.Sprintln(r.Seq)
		default:
			text += "ok\n"
		}
	}
	for r := range out.Republished {
		text += fmt.Sprintf("  to %s: %s of %d, last %d\n", r.To, r.Message.Subject, r.Message.Seq, r.Last)
	}
	return text
}

// run carries out one line:
//
//	subject [header|header] [~ body]   publishes
//	+1s                                advances the time, with all steps that are due
//	list                               shows the messages
//	/copy SOURCE[@IDENT] AFTER SEQ subject [header] [~ body]   copies a message, "-" is the mirror's source
//	/within N subject [header] [~ body]   publishes while the stream may have N bytes
//	/batch MESSAGE ;; MESSAGE ..       stores messages together, each written as for a publish
//	/state /remove N /purge FILTER BEFORE KEEP /wants SUBJECT /seal /set JSON
func (s *script) run(t *testing.T, line string) string {
	word, rest, _ := strings.Cut(line, " ")
	now := s.now.UnixNano()
	switch {
	case strings.HasPrefix(word, "+"):
		d, err := time.ParseDuration(word[1:])
		if err != nil {
			t.Fatal(err)
		}
		s.pass(t, s.now.Add(d))
		return ""
	case word == "list":
		return s.list()
	case word == "/state":
		st := s.store.State()
		return fmt.Sprintf("%d messages, %d bytes, %d to %d\n", st.Msgs, st.Bytes, st.First, st.Last)
	case word == "/remove":
		seq, _ := strconv.ParseUint(rest, 10, 64)
		return s.apply(t, stream.Remove(now, seq))
	case word == "/purge":
		var filter string
		var before, keep uint64
		fmt.Sscan(rest, &filter, &before, &keep)
		return s.apply(t, stream.Purge(now, filter, before, keep))
	case word == "/copy":
		return s.copy(t, rest)
	case word == "/batch":
		return s.apply(t, stream.AddTogether(stream.Begin(nil, stream.KindAppend, now), together(strings.Split(rest, " ;; "))))
	case word == "/wants":
		s.wanted[rest] = true
		return ""
	case word == "/seal":
		return s.apply(t, stream.Begin(nil, stream.KindSeal, now))
	case word == "/set":
		return s.configure(t, rest)
	}
	most := ""
	if word == "/within" {
		most, rest, _ = strings.Cut(rest, " ")
		word, rest, _ = strings.Cut(rest, " ")
	}
	header, body := content(rest)
	command := stream.AddMessage(stream.Begin(nil, stream.KindAppend, now), []byte(word), header, body)
	if most == "" {
		return s.apply(t, command)
	}
	n, _ := strconv.ParseUint(most, 10, 64)
	barred := s.machine.Barred(command, n)
	text := s.apply(t, stream.Within(nil, command, n))
	if refused := strings.HasPrefix(text, "10002 "); barred && !refused {
		t.Errorf("%s: it need not go through the log, which says %s", rest, text)
	}
	return text
}

func together(lines []string) (messages []byte) {
	for _, line := range lines {
		subject, rest, _ := strings.Cut(line, " ")
		header, body := content(rest)
		messages = stream.AddMessage(messages, []byte(subject), header, body)
	}
	return messages
}

func content(text string) (header, body []byte) {
	headers, rest, _ := strings.Cut(" "+text, " ~ ")
	if headers = strings.TrimSpace(headers); headers != "" {
		headers = "NATS/1.0\r\n" + strings.ReplaceAll(headers, "|", "\r\n") + "\r\n\r\n"
	}
	return []byte(headers), []byte(rest)
}

// copy stores a message from another stream, where it was stored a minute earlier.
func (s *script) copy(t *testing.T, text string) string {
	var from, subject string
	var after, seq uint64
	if _, err := fmt.Sscan(text, &from, &after, &seq, &subject); err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(text, " "+subject)
	header, body := content(strings.TrimPrefix(rest, " "))
	name, ident, _ := strings.Cut(strings.TrimPrefix(from, "-"), "@")
	command := stream.BeginCopy(nil, s.now.UnixNano(), name, stream.Position{Seq: after, Ident: ident})
	return s.apply(t, stream.AddCopy(command, seq, s.now.Add(-time.Minute).UnixNano(), []byte(subject), header, body))
}

func (s *script) pass(t *testing.T, until time.Time) {
	for at, ok := s.machine.Due(); ok && at <= until.UnixNano(); at, ok = s.machine.Due() {
		s.apply(t, stream.Begin(nil, stream.KindNow, at))
	}
	s.now = until
}

func (s *script) list() (text string) {
	for _, m := range s.store.Msgs {
		text += fmt.Sprintf("%d %s %s", m.Seq, time.Unix(0, m.Time).UTC().Sub(start), m.Subject)
		if len(m.Header) > 0 {
			h := strings.TrimSuffix(strings.TrimPrefix(string(m.Header), "NATS/1.0\r\n"), "\r\n\r\n")
			text += " " + strings.ReplaceAll(h, "\r\n", "|")
		}
		if len(m.Body) > 0 {
			text += " ~ " + string(m.Body)
		}
		text += "\n"
	}
	return text
}
