package jsapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestAck(t *testing.T) {
	for body, want := range map[string]Ack{
		"":                          {Kind: AckDone},
		"+ACK":                      {Kind: AckDone},
		"+OK":                       {Kind: AckDone},
		"-NAK":                      {Kind: AckAgain},
		`-NAK {"delay": 700000000}`: {Kind: AckAgain, Delay: 700 * time.Millisecond},
		`-NAK {"delay": -7}`:        {Kind: AckAgain},
		`-NAK {"delay"`:             {Kind: AckAgain},
		"-NAK 1m30s":                {Kind: AckAgain, Delay: 90 * time.Second},
		"-NAK 700000000":            {Kind: AckAgain}, // as recorded
		"+WPI":                      {Kind: AckProgress},
		"+TERM":                     {Kind: AckTerm},
		"+TERM bad content":         {Kind: AckTerm, Rest: []byte("bad content")},
		"+NXT":                      {Kind: AckNext},
		"+NXT 2":                    {Kind: AckNext, Rest: []byte("2")},
		`-NAK{"delay":300000000}`:   {Kind: AckAgain, Delay: 300 * time.Millisecond},
		"-NAK300ms":                 {Kind: AckAgain, Delay: 300 * time.Millisecond},
		"-NAK\n300ms ":              {Kind: AckAgain, Delay: 300 * time.Millisecond},
		"-NAKx":                     {Kind: AckAgain},
		"+TERMreason":               {Kind: AckTerm, Rest: []byte("reason")},
		"+TERMx y ":                 {Kind: AckTerm, Rest: []byte("x y")},
		"+NXT2":                     {Kind: AckNext, Rest: []byte("2")},
		`+NXT{"batch":2}`:           {Kind: AckNext, Rest: []byte(`{"batch":2}`)},
		"+ACK x":                    {},
		"+OKx":                      {},
		"+WPI x":                    {},
		" +ACK":                     {},
		" ":                         {},
		"hello":                     {},
		"-ACK":                      {},
		"+ACKED":                    {},
	} {
		if got := ParseAck([]byte(body)); got.Kind != want.Kind || got.Delay != want.Delay || !bytes.Equal(got.Rest, want.Rest) {
			t.Errorf("%q: %+v, want %+v", body, got, want)
		}
	}
}

func TestCutSeen(t *testing.T) {
	for reply, want := range map[string]string{
		"$JS.ACK.S.C.1.2.3.4.5@orders.new":       "orders.new",
		"$JS.ACK.S@x.C@y.1.2.3.4.5@a@b":          "a@b",
		"$JS.ACK._.acc.S@x.C.1.2.3.4.5.tok@a":    "a",
		"$JS.ACK.S@x.C.1.2.3.4.5":                "",
		"$JS.ACK.S.C.1.2.3.4.5@":                 "",
		"_INBOX.a.b.c.d.e.f.g.h.i@x":             "",
		"":                                       "",
		"$JS.ACK.S.C.1.2.3.4.5.6.7.8.9.10@x.y.z": "x.y.z",
	} {
		own, seen, ok := CutSeen([]byte(reply))
		if string(seen) != want || ok != (want != "") || ok && string(AppendSeen(nil, own, seen)) != reply || !ok && string(own) != reply {
			t.Errorf("%s: %s, %s, %v", reply, own, seen, ok)
		}
	}
}

func TestAckAddress(t *testing.T) {
	d := Delivery{Count: 1, StreamSeq: 12, ConsumerSeq: 3, Time: 1795376123105812976, Pending: 5}
	subject := d.AppendTo([]byte(AckPrefix("S", "a")))
	if string(subject) != "$JS.ACK.S.a.1.12.3.1795376123105812976.5" || len(subject) != len(AckPrefix("S", "a"))+d.Size() {
		t.Errorf("%s, size %d", subject, d.Size())
	}
	for _, s := range []string{string(subject), "$JS.ACK._.szMpdrwD.S.a.1.12.3.1795376123105812976.5", "$JS.ACK.hub.szMpdrwD.S.a.1.12.3.1795376123105812976.5.new.tokens"} {
		a, ok := ParseAckAddress([]byte(s))
		domain := ""
		if strings.Contains(s, "hub") {
			domain = "hub"
		}
		if !ok || string(a.Stream) != "S" || string(a.Consumer) != "a" || a.Delivery != d || string(a.Domain) != domain {
			t.Errorf("%s: %+v, %v", s, a, ok)
		}
	}
	for _, s := range []string{
		"", "$JS.ACK.", "$JS.ACK.S.a.1.1.1", "$JS.ACK.S.a.1.1.1.1.x", "$JS.ACK.S..1.1.1.1.1", "$JS.ACK.S.a.1.1.1.1.1.1",
		"$JS.ACK.S.a.1.18446744073709551616.1.1.1", "$JS.ACK.S.a.1.1.1.18446744073709551615.1", "$JS.ACK.S.a.-1.1.1.1.1", "$JS.FC.S.a.1.1.1.1.1",
	} {
		if a, ok := ParseAckAddress([]byte(s)); ok {
			t.Errorf("%q is taken for %+v", s, a)
		}
	}
	if n := testing.AllocsPerRun(100, func() {
		ParseAckAddress(subject)
		ParseAck(subject[:0])
		subject = d.AppendTo(subject[:12])
	}); n != 0 {
		t.Errorf("an acknowledgement costs %v allocations", n)
	}
}

// TestReplies has consumers that continue, jump, and alternate.
func TestReplies(t *testing.T) {
	var r Replies
	random := rand.New(rand.NewPCG(1, 2))
	type reader struct {
		prefix string
		at     Delivery
	}
	readers := []*reader{{AckPrefix("S", "9"), Delivery{Pending: 1200}}, {AckPrefix("S", "b"), Delivery{Count: 9, StreamSeq: 999_999_999, Time: -5, Pending: 100}}}
	for range 20_000 {
		reader := readers[random.IntN(64)/63]
		d := &reader.at
		d.StreamSeq++
		d.ConsumerSeq++
		d.Pending--
		switch random.IntN(200) {
		case 0:
			d.Time += 7
		case 1:
			d.StreamSeq += random.Uint64N(100)
		case 2:
			d.Pending += random.Uint64N(1000)
		case 3:
			d.Count = random.Uint64N(12)
		}
		if got, want := r.Subject(reader.prefix, d), d.AppendTo([]byte(reader.prefix)); !bytes.Equal(got, want) {
			t.Fatalf("%s, want %s", got, want)
		}
	}
}

func TestPull(t *testing.T) {
	for body, want := range map[string]PullRequest{
		"":                        {Batch: 1, Bare: true},
		"2":                       {Batch: 2, Bare: true},
		"0":                       {Batch: 1, Bare: true},
		"abc":                     {Batch: 1, Bare: true},
		"99999999999999999999999": {Batch: 1, Bare: true},
		`{}`:                      {Batch: 1},
		`{"batch":-1}`:            {Batch: 1},
		`{"batch":5,"no_wait":true,"max_bytes":7,"expires":9,"idle_heartbeat":3,"unknown":1}`: {Batch: 5, NoWait: true, MaxBytes: 7, Expires: 9, Heartbeat: 3},
		`{"batch": 5, "expires": 9}`:                                                        {Batch: 5, Expires: 9},
		`{"batch":5,"expires":9,"idle_heartbeat":3,"max_bytes":7}`:                          {Batch: 5, MaxBytes: 7, Expires: 9, Heartbeat: 3},
		`{"batch":1,"group":"A","min_pending":2,"min_ack_pending":3,"id":"x","priority":4}`: {Batch: 1, Group: "A", MinPending: 2, MinAckPending: 3, ID: "x", Priority: 4},
	} {
		if got, err := ParsePull([]byte(body)); got != want || err != nil {
			t.Errorf("%q: %+v, %v, want %+v", body, got, err, want)
		}
	}
	if _, err := ParsePull([]byte("{x")); fmt.Sprint(err) != "invalid character 'x' looking for beginning of object key string" {
		t.Errorf("%v", err)
	}
}

// TestDirectGet contains the results of nats-server 2.15.2.
func TestDirectGet(t *testing.T) {
	const start = `"start_time":"2020-01-01T00:00:00Z"`
	for body, want := range map[string]string{
		`{"seq":1}`: "", `{"next_by_subj":"a.1"}`: "", `{"next_by_subj":"a.1",` + start + `}`: "", `{` + start + `}`: "", `{"seq":1,"batch":3}`: "",
		`{"multi_last":["a.1"],"seq":1}`: "", `{"multi_last":["a.1"],` + start + `}`: "", `{"seq":1,"batch":-1}`: "",
		`{"seq":1,"up_to_seq":3}`: "", `{"seq":1,"foo":2}`: "",
		``: StatusEmptyRequest, `{}`: StatusEmptyRequest, `null`: StatusEmptyRequest, `{"batch":3}`: StatusEmptyRequest, `{"multi_last":[]}`: StatusEmptyRequest,
		`{"up_to_seq":3}`: StatusEmptyRequest, `{"no_hdr":true}`: StatusEmptyRequest,
		`{x`: StatusMalformedRequest, `[]`: StatusMalformedRequest, `{"seq":"1"}`: StatusMalformedRequest,
		`{"seq":1,"last_by_subj":"a.1"}`: StatusBadRequest, `{"last_by_subj":"a.1","next_by_subj":"a.1"}`: StatusBadRequest,
		`{"last_by_subj":"a.1",` + start + `}`: StatusBadRequest, `{"seq":1,` + start + `}`: StatusBadRequest,
		`{"seq":1,"next_by_subj":"a.1",` + start + `}`: StatusBadRequest, `{"multi_last":["a"],"last_by_subj":"a.1"}`: StatusBadRequest,
		`{"multi_last":["a"],"next_by_subj":"a.1"}`: StatusBadRequest, `{"last_by_subj":"a.1","batch":2}`: StatusBadRequest,
		`{"multi_last":["a"],"seq":1,` + start + `}`:                             StatusBadRequest,
		`{"multi_last":["a"],"up_to_seq":5,"up_to_time":"2050-01-01T00:00:00Z"}`: StatusBadRequest,
	} {
		if _, got := ParseDirectGet(&Address{Call: DirectGet, Stream: "S"}, []byte(body)); got != want {
			t.Errorf("%s: %q, want %q", body, got, want)
		}
	}
	named := &Address{Call: DirectGet, Stream: "S", Filter: "a.1"}
	if r, got := ParseDirectGet(named, nil); got != "" || r.LastFor != "a.1" {
		t.Errorf("%+v, %q", r, got)
	}
	for body, want := range map[string]string{
		`{}`: "", `null`: "", `{"no_hdr":true}`: "", `{"foo":1}`: "", `{"max_bytes":3}`: "", `{"multi_last":[]}`: "",
		`{"seq":1}`: StatusBadRequest, `{"last_by_subj":"a.1"}`: StatusBadRequest, `{"next_by_subj":"a.1"}`: StatusBadRequest, `{"batch":2}`: StatusBadRequest, `{"up_to_seq":3}`: StatusBadRequest,
		`{"multi_last":["a.1"]}`: StatusBadRequest, `{` + start + `}`: StatusBadRequest,
		`x`: StatusMalformedRequest, `[]`: StatusMalformedRequest, ` `: StatusMalformedRequest,
	} {
		if r, got := ParseDirectGet(named, []byte(body)); got != want || got == "" && r.LastFor != "a.1" {
			t.Errorf("a named subject with the body %s: %+v, %q, want %q", body, r, got, want)
		}
	}
}

func TestMsgGet(t *testing.T) {
	const start = `"start_time":"2020-01-01T00:00:00Z"`
	for body, want := range map[string]*Error{
		`{"seq":1}`: nil, `{"last_by_subj":"a"}`: nil, `{"next_by_subj":"a"}`: nil, `{"seq":3,"next_by_subj":"a"}`: nil, `{` + start + `}`: nil,
		`{` + start + `,"next_by_subj":"a"}`: nil, `{"seq":1,"up_to_seq":3}`: nil,
		`{}`: ErrBadRequest, `{"seq":0}`: ErrBadRequest, `{"seq":3,"last_by_subj":"a"}`: ErrBadRequest, `{"last_by_subj":"a","next_by_subj":"a"}`: ErrBadRequest,
		`{"seq":1,"batch":1}`: ErrBadRequest, `{"seq":1,"max_bytes":3}`: ErrBadRequest, `{"multi_last":["a"]}`: ErrBadRequest, `{"seq":1,` + start + `}`: ErrBadRequest,
		`{"last_by_subj":"a",` + start + `}`: ErrBadRequest, `{"seq":1,"next_by_subj":"a",` + start + `}`: ErrBadRequest,
	} {
		var r MsgGetRequest
		if err := Decode([]byte(body), &r, true); err != nil {
			t.Fatal(err)
		}
		if got := r.Check(); got != want {
			t.Errorf("%s: %v, want %v", body, got, want)
		}
	}
}

func TestPurge(t *testing.T) {
	for r, want := range map[PurgeRequest]*Error{{}: nil, {Seq: 3}: nil, {Keep: 2, Filter: "a"}: nil, {Seq: 3, Filter: "a"}: nil, {Seq: 3, Keep: 2}: ErrBadRequest} {
		if got := r.Check(); got != want {
			t.Errorf("%+v: %v, want %v", r, got, want)
		}
	}
}

func TestDecode(t *testing.T) {
	for _, c := range []struct {
		body   string
		strict bool
		want   string
	}{
		{"", true, ""},
		{`{"seq":1} `, true, ""},
		{`{"x":1}`, false, ""},
		{`{"x":1}`, true, `invalid JSON: json: unknown field "x"`},
		{`{bad`, true, "invalid JSON: invalid character 'b' looking for beginning of object key string at offset 2"},
		{`{bad`, false, "invalid JSON: invalid character 'b' looking for beginning of object key string"},
		{`{`, true, "invalid JSON: unexpected EOF"},
		{`{"seq":1}x`, true, "invalid JSON: invalid character 'x' looking for beginning of value at offset 10"},
		{`{"seq":1}{"seq":2}`, true, ""},
	} {
		got := ""
		if err := Decode([]byte(c.body), new(MsgDeleteRequest), c.strict); err != nil {
			got = err.Description
		}
		if got != c.want {
			t.Errorf("%q, strict %v: %q, want %q", c.body, c.strict, got, c.want)
		}
	}
}

func TestEmptyBody(t *testing.T) {
	for body, want := range map[string]bool{
		"": true, "{}": true, " { }\n": true, " ": false, "{": false, "}": false, "[]": false, "null": false, "{}x": false, `{"a":1}`: false,
	} {
		if got := EmptyBody([]byte(body)); got != want {
			t.Errorf("%q: %v, want %v", body, got, want)
		}
	}
}

func TestPages(t *testing.T) {
	all := []string{"a", "b", "c"}
	for offset, want := range map[int]string{
		-1: `{"total":3,"offset":0,"limit":2,"streams":["a","b"]}`,
		2:  `{"total":3,"offset":2,"limit":2,"streams":["c"]}`,
		99: `{"total":3,"offset":3,"limit":2,"streams":[]}`,
	} {
		var r StreamNamesResponse
		r.Streams, r.Page = PageOf(all, offset, 2)
		got, err := json.Marshal(r)
		if err != nil || string(got) != `{"type":"",`+want[1:] {
			t.Errorf("offset %d: %s, %v", offset, got, err)
		}
	}
}

// TestSchedulePatterns contains the results of nats-server 2.15.2.
func TestSchedulePatterns(t *testing.T) {
	zoned := []string{
		"* * * * * *", "0 0 5 * * MON", "0 0 5 * jan mon-fri", "0 0 5 ? * *", "*/5 * * * * *", "1-10/3 * * * * *", "5/10 * * * * *", "1,2,3 * * * * *",
		"  * * * * * *  ", "0  0 5 * * *", "@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "*/100 * * * * *", "0 0 0 1 1 *",
	}
	unzoned := []string{"@every 1s", "@every 1.5s", "@every 1h30m", "@every 100000h", "@at 2050-01-01T00:00:00Z", "@at 2050-01-01T00:00:00.5+02:00"}
	never := []string{
		"", "whenever", "5-1 * * * * *", "60 * * * * *", "0 0 24 * * *", "0 0 0 0 * *", "0 0 0 32 * *", "0 0 0 30 2 *", "0 0 0 * 13 *", "0 0 0 * * 7", "* * * * *",
		"* * * * * * *", "0 0 0 L * *", "0 0 0 * * 5#2", "@reboot", "@every 999ms", "@every -1s", "@every 1", "@every", "@every  1s", "@every 1d",
		"@at 2050-01-01", "@at", "@At 2050-01-01T00:00:00Z", "CRON_TZ=UTC * * * * * *", "TZ=UTC * * * * * *", "TZ=0", "*/0 * * * * *",
	}
	check := func(patterns []string, zone string, want *Error) {
		for _, p := range patterns {
			if _, err := ParseSchedule(p, zone); err != want {
				t.Errorf("%q in zone %q: %v, want %v", p, zone, err, want)
			}
		}
	}
	check(zoned, "", nil)
	check(zoned, "Europe/Berlin", nil)
	check(zoned, "Local", nil)
	check(zoned, "Mars/X", ErrMessageSchedulesTimeZoneInvalid)
	check(unzoned, "", nil)
	check(unzoned, "Europe/Berlin", ErrMessageSchedulesPatternInvalid)
	check(never, "", ErrMessageSchedulesPatternInvalid)
}

func TestScheduleTimes(t *testing.T) {
	for _, c := range []struct{ pattern, zone, after, want string }{
		{"@at 2020-01-01T00:00:00Z", "", "2026-11-22T19:31:14.05Z", "2020-01-01T00:00:00Z"},
		{"@at 0001-01-01T00:00:00Z", "", "2026-11-22T19:31:14.05Z", "0001-01-01T00:00:00Z"}, // Go's zero time
		{"@every 1s", "", "2026-11-22T19:31:14.05Z", "2026-11-22T19:31:15Z"},
		{"@every 1s", "", "2026-11-22T19:31:14.75Z", "2026-11-22T19:31:16Z"},
		{"@every 1.5s", "", "2026-11-22T19:31:14.45Z", "2026-11-22T19:31:15.5Z"},
		{"@every 90m", "", "2026-11-22T19:31:14Z", "2026-11-22T21:01:14Z"},
		{"* * * * * *", "", "2026-11-22T19:31:14.05Z", "2026-11-22T19:31:15Z"},
		{"@hourly", "", "2026-11-22T19:31:14Z", "2026-11-22T20:00:00Z"},
		{"0 0 5 * * *", "", "2026-11-22T19:31:14Z", "2026-11-23T05:00:00Z"},
		{"0 0 5 * * *", "America/New_York", "2026-11-22T19:31:14Z", "2026-11-23T10:00:00Z"},
		{"0 0 5 * * *", "America/New_York", "2026-07-22T19:31:14Z", "2026-07-23T09:00:00Z"},
		{"0 30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-30T00:30:00Z"}, // 02:30 does not exist on the 29th
		{"0 0 0 29 2 *", "", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z"},
	} {
		s, err := ParseSchedule(c.pattern, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		after, _ := time.Parse(time.RFC3339, c.after)
		if next, ok := s.Next(after); !ok || next.Format(time.RFC3339Nano) != c.want {
			t.Errorf("%s in %q after %s: %v, want %s", c.pattern, c.zone, c.after, next, c.want)
		}
	}
}

// TestSchedulesWhenClocksChange compares schedules with a clock that is read every minute.
func TestSchedulesWhenClocksChange(t *testing.T) {
	zones := []string{
		"Africa/Cairo", "Asia/Beirut", "America/Havana", "America/Asuncion", // there is a day without midnight
		"Australia/Lord_Howe",                // the clock changes by half an hour
		"Antarctica/Troll",                   // the clock changes by two hours
		"Africa/Casablanca", "Europe/Dublin", // summer time is the standard time, or winter time is earlier
		"Pacific/Apia", // there was no 30 December 2011
		"America/New_York", "Asia/Kolkata",
	}
	patterns := []string{"0 0 0 * * *", "0 30 0 * * *", "0 0 1 * * *", "0 15 2 * * *", "0 0 12 * * *", "0 0 0 * * FRI", "0 0 * * * *", "0 */20 * * * *", "0 45 23 * * *"}
	for _, name := range zones {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		year := 2026
		if name == "Pacific/Apia" {
			year = 2011
		}
		_, change := time.Date(year, 1, 1, 0, 0, 0, 0, zone).ZoneBounds()
		for ; !change.IsZero() && change.Year() == year; _, change = change.ZoneBounds() {
			for _, pattern := range patterns {
				compareWithClock(t, pattern, name, change.Add(-36*time.Hour), change.Add(36*time.Hour))
			}
		}
	}
}

func compareWithClock(t *testing.T, pattern, zone string, from, to time.Time) {
	s, problem := ParseSchedule(pattern, zone)
	if problem != nil {
		t.Fatal(problem)
	}
	next, _ := s.Next(from)
	for at := from.Truncate(time.Minute).Add(time.Minute); at.Before(to); at = at.Add(time.Minute) {
		shown := time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), 0, 0, time.UTC)
		if !s.cron.Next(shown.Add(-time.Second)).Equal(shown) {
			continue
		}
		if !next.Equal(at) {
			t.Errorf("%s in %s: %v, want %v", pattern, zone, next.In(at.Location()), at)
			return
		}
		next, _ = s.Next(next)
	}
}

func FuzzSchedule(f *testing.F) {
	f.Add("0 0 5 * jan mon-fri", "Europe/Berlin")
	f.Add("@every 1h", "")
	f.Add("@at 2050-01-01T00:00:00Z", "")
	f.Fuzz(func(t *testing.T, pattern, zone string) {
		s, err := ParseSchedule(pattern, zone)
		if err != nil {
			return
		}
		now := time.Date(2026, 11, 22, 19, 31, 14, 5, time.UTC)
		if next, ok := s.Next(now); ok && !s.Once() && !next.After(now) {
			t.Errorf("%q in %q: %v is not after %v", pattern, zone, next, now)
		}
	})
}

func FuzzAck(f *testing.F) {
	for _, s := range []string{"+ACK", "-NAK 5s", `-NAK {"delay":5}`, `+NXT {"batch":2}`, "+TERM why", `{"batch": 00, "expires" :5}`, `{"max_bytes":1,}`, `{"idle_heartbeat":1}}`, "$JS.ACK.S.a.1.2.3.4.5", "$JS.ACK._.h.S.a.1.2.3.4.5.x", "7"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if ack := ParseAck(text); ack.Delay < 0 || len(ack.Rest) > len(text) {
			t.Errorf("%q: %+v", text, ack)
		}
		if r, err := ParsePull(text); err == nil && r.Batch < 1 {
			t.Errorf("%q: batch %d", text, r.Batch)
		}
		var quick, want PullRequest
		if len(text) > 0 && text[0] == '{' && quick.plain(text) {
			if err := json.Unmarshal(text, &want); err != nil || quick != want {
				t.Errorf("%q was read as %+v; encoding/json says %+v, %v", text, quick, want, err)
			}
		}
		ParseDirectGet(&Address{Call: DirectGet}, text)
		a, ok := ParseAckAddress(text)
		if !ok || len(a.Account) > 0 {
			return
		}
		again, ok := ParseAckAddress(a.AppendTo([]byte(AckPrefix(string(a.Stream), string(a.Consumer)))))
		if !ok || again.Delivery != a.Delivery {
			t.Errorf("%q became %+v", text, again)
		}
	})
}

func FuzzConfig(f *testing.F) {
	f.Add([]byte(`{"name":"S","subjects":["a.>"],"sources":[{"name":"B","subject_transforms":[{"src":"a","dest":"b"}]},null]}`))
	f.Add([]byte(`{"stream_name":"S","config":{"durable_name":"d","backoff":[1,2],"filter_subjects":["a.*",""],"priority_groups":["A"]}}`))
	f.Add([]byte(`{"stream_name":"S","config":{"name":"c","pause_until":"2020-01-01T00:00:00+24:00"}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		scope := &StreamScope{Transform: transforms}
		var s StreamConfigRequest
		if Decode(text, &s, false) == nil && CheckStream(&s.StreamConfig, scope) == nil {
			again := s.StreamConfig
			if err := CheckStreamUpdate(&again, &s.StreamConfig, scope); err != nil {
				t.Errorf("%s is a new stream, but no update of itself: %v", text, err)
			}
		}
		stream := &StreamConfig{Name: "S", Replicas: 1}
		var c CreateConsumerRequest
		if Decode(text, &c, false) == nil && CheckConsumer(&c.Config, &ConsumerScope{Stream: stream}) == nil {
			again := c.Config
			if err := CheckConsumerUpdate(&again, &c.Config, &ConsumerScope{Stream: stream}); err != nil || !SameConsumer(&again, &c.Config) {
				t.Errorf("%s is a new consumer, but no update of itself: %v", text, err)
			}
		}
	})
}

// TestScoped: the longer subjects match those of nats-server with js_ack_fc_v2, and belong to the same consumer.
func TestScoped(t *testing.T) {
	scope := Scope("hub", "A")
	ack := Scoped(AckPrefix("S", "C"), scope)
	if want := "$JS.ACK.hub.NUmM6cRx.S.C."; ack != want {
		t.Errorf("messages are acknowledged at %s, want %s", ack, want)
	}
	a, ok := ParseAckAddress([]byte(ack + "1.2.2.1798087028863586422.0"))
	if !ok || string(a.Domain) != "hub" || string(a.Stream) != "S" || string(a.Consumer) != "C" || a.StreamSeq != 2 {
		t.Errorf("its parts are %+v, %v", a, ok)
	}
	flow := FlowPrefix("S", "C") + "x"
	for _, scope := range []string{"", scope} {
		if got := Unscoped(Scoped(flow, scope)); got != flow {
			t.Errorf("with scope %q, flow control is answered for %s, want %s", scope, got, flow)
		}
	}
}

func TestDomainLen(t *testing.T) {
	for subj, want := range map[string]int{
		"$JS.new.API.$KV.B.>": len("$JS.new.API."), "$KV.B.>": 0, "orders.$JS.new.API.$KV.x": 0, "$JS.EVENT.>": 0, "$JS.new.API.INFO": 0, "": 0,
	} {
		if got := DomainLen(subj); got != want {
			t.Errorf("%s: the prefix has %d bytes, want %d", subj, got, want)
		}
	}
}

func TestMessages(t *testing.T) {
	for _, c := range []struct {
		subj, body string
		want       int
	}{
		{"$JS.API.CONSUMER.MSG.NEXT.S.c", "", 1},
		{"$JS.API.CONSUMER.MSG.NEXT.S.c", "7", 7},
		{"$JS.hub.API.CONSUMER.MSG.NEXT.S.c", `{"batch":5,"no_wait":true}`, 5},
		{"$JS.API.CONSUMER.MSG.NEXT.S.c", `{"batch":`, 0},
		{"$JS.API.CONSUMER.INFO.S.c", "", 0},
		{"$JS.API.DIRECT.GET.S", `{"seq":1}`, 0},
		{"$JS.API.DIRECT.GET.S", `{"seq":1,"batch":9}`, math.MaxInt},
		{"$JS.API.DIRECT.GET.S", `{"multi_last":["a","b"]}`, math.MaxInt},
		{"orders.CONSUMER.MSG.NEXT.S.c", "7", 0},
		{"$JS.", "", 0},
	} {
		if got := Messages([]byte(c.subj), []byte(c.body)); got != c.want {
			t.Errorf("%s %s: %d messages, want %d", c.subj, c.body, got, c.want)
		}
	}
}
