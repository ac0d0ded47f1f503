package serverfuzz

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/proto/jsapi"
)

// An owner is a well-behaved client of an account that gets odd input. It sees all its messages, and looks after its streams.

func (w *world) connectOwners() {
	w.owners = []*peer{w.connectPlainly(w.machines[0], "a"), w.connectPlainly(w.machines[w.replicas-1], "b")}
	if last := w.machines[len(w.machines)-1]; last.edge {
		w.owners = append(w.owners, w.connectPlainly(last, "a"))
	}
	for _, p := range w.owners {
		p.subscribe(">", "", "all")
	}
}

// call makes a call of the API that should succeed.
func (p *peer) call(verb, body string, into any) error {
	response := p.request("$JS.API."+verb, nil, []byte(body), 5*time.Second)
	var head struct{ Error *jsapi.Error }
	if err := json.Unmarshal(response, &head); err != nil {
		return fmt.Errorf("a call gets no valid response: %s: %s: %q", p.name, readable(verb), readable(response))
	}
	if head.Error != nil {
		return fmt.Errorf("a call fails: %s: %s: %w", p.name, readable(verb), head.Error)
	}
	return json.Unmarshal(response, into)
}

// fixtures are the streams and consumers with which a run begins, so that the first steps already have something to use.
// The first word is the index of the owner.
const fixtures = `0 STREAM.CREATE.S {"name":"S","subjects":["a.>"],"num_replicas":REPLICAS,"max_bytes":1000000,"allow_direct":true,"allow_msg_ttl":true,"allow_rollup_hdrs":true,"allow_atomic":true,"allow_batched":true,"allow_msg_schedules":true,"republish":{"src":"a.1.>","dest":"r.>"}}
0 STREAM.CREATE.W {"name":"W","subjects":["b.>"],"storage":"memory","retention":"workqueue","max_bytes":500000,"allow_atomic":true,"allow_batched":true}
0 STREAM.CREATE.K {"name":"K","subjects":["c.>"],"allow_msg_counter":true,"allow_direct":true,"max_msgs_per_subject":2}
0 STREAM.CREATE.M {"name":"M","mirror":{"name":"S"},"max_bytes":500000,"allow_direct":true}
0 CONSUMER.CREATE.S.c {"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":2000000000,"max_deliver":2,"metadata":{"dunlin.dead_letter":"b.dead"}}}
0 CONSUMER.CREATE.S.d {"stream_name":"S","config":{"durable_name":"d","ack_policy":"all","max_deliver":2,"deliver_subject":"in.push"}}
0 CONSUMER.CREATE.W.c {"stream_name":"W","config":{"durable_name":"c","ack_policy":"explicit","metadata":{"dunlin.order_by":"2"}}}
1 STREAM.CREATE.S {"name":"S","subjects":["a.>"],"max_bytes":300000,"sources":[{"name":"S","filter_subject":"a.k","external":{"api":"ext.API","deliver":"dlv"}}]}`

func (w *world) createFixtures() {
	for line := range strings.Lines(strings.ReplaceAll(fixtures, "REPLICAS", fmt.Sprint(w.replicas))) {
		words := strings.Fields(line)
		w.until(func() error { return w.owners[words[0][0]-'0'].call(words[1], words[2], new(any)) })
		if words[0] == "0" {
			to, _ := jsapi.ParseAddress("$JS.API." + words[1])
			w.remember(to, []byte(words[2]))
		}
	}
}

// surveyStreams checks that every stream answers, and lists its consumers.
func (w *world) surveyStreams() map[string]*jsapi.StreamInfo {
	found := map[string]*jsapi.StreamInfo{}
	for _, p := range w.owners {
		w.until(func() error {
			var list struct{ Streams []string }
			err := p.call("STREAM.NAMES", "", &list)
			for _, name := range list.Streams {
				info := new(jsapi.StreamInfo)
				err = errors.Join(err, p.call("STREAM.INFO."+name, "", info), p.call("CONSUMER.LIST."+name, "", new(struct{})))
				if info.OfflineReason != "" {
					w.fail("a stream is offline: %s: %s", readable(name), readable(info.OfflineReason))
				}
				found[name+" of "+p.name] = info
			}
			return err
		})
	}
	return found
}

// flood notices when the steps have built something that never rests, such as two streams that republish to each other,
// or a consumer that redelivers at once. Users may do that, but here it would stop the clock. The owners then delete
// their streams, which has to end it.
type flood struct {
	weight atomic.Int64 // of the messages that owners have seen in this step
	alarm  chan struct{}
	count  int
}

const (
	floodWeight   = 8 << 20
	messageWeight = 2 << 10 // in addition to its bytes
)

func (f *flood) add(size int) {
	weight := int64(size + messageWeight)
	if sum := f.weight.Add(weight); sum >= floodWeight && sum-weight < floodWeight {
		select {
		case f.alarm <- struct{}{}:
		default:
		}
	}
}

func (w *world) endFlood() {
	w.note("messages keep coming, so the owners delete all streams")
	w.flood.count++
	for _, p := range w.owners {
		w.until(func() error {
			var list struct{ Streams []string }
			err := p.call("STREAM.NAMES", "", &list)
			for _, name := range list.Streams {
				err = errors.Join(err, p.call("STREAM.DELETE."+name, "", new(any)))
			}
			return err
		})
	}
	w.sleep(time.Second)
	w.flood.weight.Store(0)
	w.createFixtures()
}
