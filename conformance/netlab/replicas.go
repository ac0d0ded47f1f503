package netlab

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Finish ends all clients and checks the content of the replicas and the history of the registers. Each server is made
// leader in turn to read its replica, because only the leader answers STREAM.MSG.GET.
func (f *Records) Finish() (wrong []string) {
	f.t.Helper()
	close(f.stop)
	f.clients.Wait()
	close(f.stored)
	f.readers.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	replicas := map[string][]entry{}
	for _, n := range f.nodes {
		replicas[n.Name()] = f.replica(n)
	}
	for _, finding := range f.ledger.judge(replicas) {
		wrong = append(wrong, finding.String())
	}
	wrong = append(wrong, f.reader.judge(replicas[f.nodes[0].Name()])...)
	if why := f.history.judge(10 * time.Second); why != "" {
		wrong = append(wrong, "registers: "+why)
	}
	f.t.Logf("%d messages were acknowledged, %d came to the consumer again, %d calls of registers were answered", len(f.ledger.acked), f.reader.again, len(f.history.calls))
	if len(f.ledger.acked) == 0 || len(f.history.calls) == 0 {
		f.t.Error("nothing was tested")
	}
	return wrong
}

// replica reads the stream from server n.
func (f *Records) replica(n *Node) (list []entry) {
	f.t.Helper()
	f.until(n.Name()+" is read as the leader", func() string {
		before := f.lead(n)
		var err error
		if list, err = f.readAll(before.State.First, before.State.Last); err != nil {
			return err.Error()
		}
		if after, err := f.standing(f.stream); err != nil || after.Cluster.Leader != n.Name() || after.State != before.State {
			return fmt.Sprintf("the stream has changed: %+v, %v", after, err)
		}
		return ""
	})
	return list
}

// lead makes n the leader of the stream.
func (f *Records) lead(n *Node) (s standing) {
	f.t.Helper()
	var asked time.Time
	f.until(n.Name()+" leads the stream", func() string {
		var err error
		if s, err = f.standing(f.stream); err != nil {
			return err.Error()
		}
		if s.Cluster.Leader == n.Name() {
			return ""
		}
		if time.Since(asked) > time.Second {
			asked = time.Now()
			if err := f.ask("STREAM.LEADER.STEPDOWN."+f.stream, fmt.Sprintf(`{"placement":{"preferred":%q}}`, n.Name()), nil); err != nil {
				return err.Error()
			}
		}
		return fmt.Sprintf("%+v", s.Cluster)
	})
	return s
}

// readAll requests each sequence from the leader, with many requests in flight. Immediately after a change of leader,
// some requests get two responses.
func (f *Records) readAll(first, last uint64) (list []entry, err error) {
	nc := f.conns[0]
	inbox := nats.NewInbox()
	answers, err := nc.SubscribeSync(inbox + ".*")
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }()
	const ahead = 500
	answered := map[string]bool{}
	for asked, got := first, first; got <= last; got++ {
		for ; asked <= last && asked < got+ahead; asked++ {
			if err := nc.PublishRequest("$JS.API.STREAM.MSG.GET."+f.stream, fmt.Sprint(inbox, ".", asked), fmt.Appendf(nil, `{"seq":%d}`, asked)); err != nil {
				return nil, err
			}
		}
		m, err := answers.NextMsg(5 * time.Second)
		if err != nil {
			return nil, fmt.Errorf("%d of %d to %d answers came: %w", got-first, first, last, err)
		}
		if answered[m.Subject] {
			got--
			continue
		}
		answered[m.Subject] = true
		var answer struct {
			Error   *refusal
			Message message
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			return nil, fmt.Errorf("%q: %w", m.Data, err)
		}
		if answer.Error != nil {
			if answer.Error.ErrCode != noMessage {
				return nil, answer.Error
			}
			continue
		}
		if wanted := m.Subject[len(inbox)+1:]; wanted != strconv.FormatUint(answer.Message.Seq, 10) {
			return nil, fmt.Errorf("sequence %d came for %s", answer.Message.Seq, wanted)
		}
		list = append(list, entry{answer.Message.Seq, valueOf(answer.Message.Data)})
	}
	sortEntries(list)
	return list, nil
}

// valueOf parses the messages of publish. For anything else, it returns a value that nobody has published.
func valueOf(data []byte) value {
	publisher, number, _ := strings.Cut(string(data), " ")
	p, err1 := strconv.Atoi(publisher)
	n, err2 := strconv.Atoi(number)
	if err1 != nil || err2 != nil {
		return value{-1, -1}
	}
	return value{p, n}
}
