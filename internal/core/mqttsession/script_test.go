package mqttsession

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"dunlin/internal/proto/mqttwire"
)

// TestScripts runs testdata/scripts. A command names the type under test, and starts with a new one unless it has the
// argument "continue". Each input line is a call; the output repeats it with its result.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		var s *script
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if !d.HasArg("continue") {
				s = new(script)
			}
			do := map[string]func(call) string{
				"backlog": s.callBacklog, "replay": s.callReplay, "scan": s.callScan, "shared": s.callShared,
				"acks": s.callAcks, "unreleased": s.callUnreleased, "saves": s.callSaves,
			}[d.Cmd]
			if do == nil {
				d.Fatalf(t, "unknown command %q", d.Cmd)
			}
			var out strings.Builder
			for line := range strings.Lines(d.Input) {
				line = strings.TrimSpace(line)
				fmt.Fprintf(&out, "%s: %s\n", line, do(call{t, strings.Fields(line)}))
			}
			return out.String()
		})
	})
}

type script struct {
	window     int // of the replay
	backlog    Backlog
	retained   Retained
	scan       Scan
	shared     Shared
	acks       AckQueue
	unreleased Unreleased
	saves      Saves
}

// call is one input line: a name, positional arguments, and then flags.
type call struct {
	t     *testing.T
	words []string
}

func (c call) has(flag string) bool { return slices.Contains(c.words[1:], flag) }
func (c call) seq(i int) uint64     { return uint64(c.number(i)) }
func (c call) id(i int) uint16      { return uint16(c.number(i)) }

func (c call) number(i int) int {
	n, err := strconv.Atoi(c.words[i])
	if err != nil {
		c.t.Fatalf("%v: %v", c.words, err)
	}
	return n
}

// state returns the state that the client's acknowledgement leads to.
func (c call) state() State {
	if c.words[0] == "pubrec" {
		return Received
	}
	return Done
}

func (c call) unknown() string {
	c.t.Fatalf("unknown call %v", c.words)
	return ""
}

func either(cond bool, yes, no string) string {
	if cond {
		return yes
	}
	return no
}

func showVerdict(c *Cursor, seq uint64, v Verdict) string {
	name := [...]string{Ignore: "ignore", Send: "send", Resend: "resend", Wait: "wait"}[v]
	return either(v == Send || v == Resend, fmt.Sprint(name, " with ID ", c.PacketID(seq)), name)
}

func showCursor(c *Cursor) string {
	out := fmt.Sprint("floor ", c.Floor)
	for _, f := range c.Flights {
		out += fmt.Sprintf(", %d %s", f.Seq, [...]string{Sent: "sent", Received: "received", Done: "done"}[f.State])
	}
	return out
}

// reconnect returns what a record keeps of a cursor.
func reconnect(c *Cursor) (stored Cursor) {
	stored.Floor = c.Floor
	for _, f := range c.Flights {
		stored.Flights = append(stored.Flights, Flight{Seq: f.Seq, State: f.State})
	}
	return stored
}

func (s *script) callBacklog(c call) string {
	b := &s.backlog
	switch c.words[0] {
	case "connect": // [resume]
		var released []uint16
		*b = Backlog{Cursor: reconnect(&b.Cursor), Behind: c.has("resume")}
		b.Connect(2, func(id uint16) { released = append(released, id) })
		return either(released != nil, fmt.Sprint("PUBREL ", released), "ok")
	case "live", "read": // SEQ; the window is 2
		seq := c.seq(1)
		if c.words[0] == "live" && !b.AdmitLive(seq) || c.words[0] == "read" && !b.AdmitRead() {
			return "left in the log"
		}
		return showVerdict(&b.Cursor, seq, b.Offer(seq, 2-b.Open()))
	case "puback", "pubrec", "pubcomp": // ID
		b.Blocked = false
		return either(b.Acknowledge(c.id(1), c.state()), showCursor(&b.Cursor), "unknown ID")
	case "start":
		return either(b.StartRead(), fmt.Sprint("read from ", b.Next()), "no read")
	case "end": // [more]
		b.EndRead(c.has("more"))
		return either(b.Behind, "behind, ", "caught up, ") + showCursor(&b.Cursor)
	case "tick": // [poll]
		return either(b.Tick(c.has("poll")), "retry", "nothing")
	case "needed":
		return fmt.Sprint(b.FirstNeeded())
	}
	return c.unknown()
}

func (s *script) callReplay(c call) string {
	r, p := &s.retained, s.retained.Current()
	switch c.words[0] {
	case "subscribe": // FILTER UPTO
		r.Enqueue([]*Replay{{Filter: c.words[1], UpTo: c.seq(2)}}, 2, nil)
		return s.showReplays()
	case "reconnect":
		var released []uint16
		*r = Retained{}
		r.Enqueue([]*Replay{{Filter: p.Filter, UpTo: p.UpTo, Cursor: reconnect(&p.Cursor)}}, 2, func(id uint16) {
			released = append(released, id)
		})
		return either(released != nil, fmt.Sprint("PUBREL ", released), "ok")
	case "prune": // the filters that remain
		r.Prune(c.has)
		return s.showReplays()
	case "pop":
		return either(r.Pop(), "store the session, ", "nothing to store, ") + s.showReplays()
	case "start": // FREE
		s.window = p.Open() + c.number(1)
		return either(p.StartRead(c.number(1)), fmt.Sprint("read from ", p.Next()), "no read")
	case "read": // SEQ
		if !p.AdmitRead(c.seq(1)) {
			return "not admitted"
		}
		return showVerdict(&p.Cursor, c.seq(1), p.Offer(c.seq(1), s.window-p.Open()))
	case "end": // [more]
		p.EndRead(c.has("more"))
		return either(p.Finished(), "finished", "unfinished")
	case "puback", "pubrec", "pubcomp": // ID
		return either(p.Acknowledge(c.id(1), c.state()), either(p.Finished(), "finished", "unfinished"), "unknown ID")
	case "tick": // [poll]
		return either(p.Tick(c.has("poll")), "retry", "nothing")
	}
	return c.unknown()
}

func (s *script) showReplays() string {
	var list []string
	for _, p := range s.retained.Replays {
		list = append(list, fmt.Sprint(p.Filter, " up to ", p.UpTo))
	}
	return "[" + strings.Join(list, ", ") + "]"
}

func (s *script) callScan(c call) string {
	switch c.words[0] {
	case "new":
		s.scan = s.retained.NewScan()
		return fmt.Sprint("number ", s.scan.Number)
	case "read": // SEQ
		return either(s.scan.AdmitRead(c.seq(1)), "send", "ignore")
	case "end": // LAST [more]
		return either(s.scan.EndRead(c.seq(1), c.has("more")), fmt.Sprint("read from ", s.scan.Next), "no read")
	}
	return c.unknown()
}

func (s *script) callShared(c call) string {
	sh := &s.shared
	showOwned := func(owned []OwnedFlight) string {
		slices.SortFunc(owned, func(a, b OwnedFlight) int { return cmp.Compare(a.ID, b.ID) })
		slices.Sort(sh.Acks)
		return fmt.Sprintf("record %v needs %d, then acknowledge %v", owned, FirstOwned(owned), sh.Acks)
	}
	switch c.words[0] {
	case "deliver": // SEQ QOS
		id := sh.NextID()
		sh.Add(id, &Delivery{Ack: "ack." + c.words[1], Seq: c.seq(1), QoS: byte(c.number(2))})
		return fmt.Sprint("ID ", id)
	case "restore": // ID SEQ [received]
		return either(sh.Restore(OwnedFlight{c.id(1), c.seq(2), c.has("received")}).Refetch, "refetch", "PUBREL")
	case "puback", "pubrec", "pubcomp": // ID [persistent]
		ack, confirm, known := sh.Acknowledge(c.id(1), c.state(), c.has("persistent"))
		if ack == "" {
			return either(known, "nothing", "unknown ID")
		}
		return "acknowledge " + ack + either(confirm, " until confirmed", " once")
	case "save":
		return showOwned(sh.TakeOwnership())
	case "disconnect": // [persistent]
		owned, naks := sh.Disconnect(c.has("persistent"))
		slices.Sort(naks)
		return fmt.Sprint("NAK ", naks, ", ", showOwned(owned))
	case "open":
		return fmt.Sprint(slices.Sorted(maps.Keys(sh.Deliveries)), ", log needed from ", sh.FirstNeeded())
	}
	return c.unknown()
}

func (s *script) callAcks(c call) string {
	packets := map[string]mqttwire.Type{"puback": mqttwire.Puback, "pubrec": mqttwire.Pubrec, "pubcomp": mqttwire.Pubcomp}
	switch c.words[0] {
	case "expect": // PACKET ID STORES [TIMES]
		ok := s.acks.Expect(packets[c.words[1]], c.id(2), c.number(3))
		for i := 1; len(c.words) > 4 && i < c.number(4); i++ {
			ok = s.acks.Expect(packets[c.words[1]], c.id(2), c.number(3))
		}
		return either(ok, "ok", "too many")
	case "stored": // PACKET ID CODE
		s.acks.Resolve(packets[c.words[1]], c.id(2), byte(c.number(3)))
		var sent []string
		for a, ok := s.acks.Pop(); ok; a, ok = s.acks.Pop() {
			sent = append(sent, fmt.Sprintf("%s %d code %d", a.Packet, a.ID, a.Code))
		}
		return cmp.Or(strings.Join(sent, ", "), "nothing")
	case "tick": // [new-leader]
		return either(s.acks.Tick(c.has("new-leader")), "stuck", "ok")
	}
	return c.unknown()
}

func (s *script) callUnreleased(c call) string {
	u, id := &s.unreleased, c.id(1)
	message := func() mqttwire.Message { // ID TOPIC SIZE
		return mqttwire.Message{ID: id, Topic: []byte(c.words[2]), Payload: make([]byte, c.number(3))}
	}
	switch c.words[0] {
	case "add": // ID TOPIC SIZE [stored]
		h := &Held{Message: message()}
		if c.has("stored") {
			h.Seq = 1
		}
		u.Add(h)
		return either(u.Full(), "full", "ok")
	case "remove": // ID
		return either(u.Remove(id) != nil, "removed, ", "unknown ID, ") + either(u.Full(), "full", "not full")
	case "stored": // ID
		return fmt.Sprint(u.Get(id).Stored())
	}
	return c.unknown()
}

func (s *script) callSaves(c call) string {
	switch c.words[0] {
	case "change": // the packet that confirms the change
		s.saves.Waiting, s.saves.Changed = append(s.saves.Waiting, c.words[1]+";"...), true
		return either(s.saves.Saving, "a save is running", "no save is running")
	case "begin":
		s.saves.Begin()
		return "ok"
	case "stored", "failed":
		packets := s.saves.Finish(c.words[0] == "stored")
		return fmt.Sprintf("send %q, waiting %q, changed %v", packets, s.saves.Waiting, s.saves.Changed)
	case "tick":
		return either(s.saves.Tick(), "lost", "nothing")
	}
	return c.unknown()
}
