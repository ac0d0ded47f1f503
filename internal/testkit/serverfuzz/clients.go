package serverfuzz

import (
	"fmt"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// entrance returns a server and one of its users, whose password is its name.
func (w *world) entrance(d dice) (*machine, string) {
	m, user := pick(d, w.machines...), pick(d, "a", "a", "a", "a", "a", "limited", "b")
	if m.edge {
		user = "a"
	}
	return m, user
}

// speaker returns a client or a leaf node, which connects if necessary.
func (w *world) speaker(d dice) *peer {
	name, d := pick(d, "client0", "client1", "client2", "client3", "client4", "leaf0", "leaf1"), d.fork()
	if p := w.peers[name]; p != nil && p.alive() {
		return p
	}
	p := &peer{name: name, leaf: strings.HasPrefix(name, "leaf")}
	w.peers[name] = p
	m, user := w.entrance(d)
	if p.leaf {
		if m.edge {
			m = w.machines[0]
		}
		w.dial(p, m, leafPort, (*peer).readOperation)
	} else {
		w.dial(p, m, clientPort, (*peer).readOperation)
	}
	p.introduce(d, name, user)
	p.subscribe(pick(d, p.inbox()+">", "in.>"), "", "1")
	if d.oneIn(2) {
		p.subscribe("in.push", "", "2")
	}
	w.sleep(time.Millisecond)
	return p
}

func (p *peer) introduce(d dice, name, user string) {
	var hello any = &wire.Connect{User: user, Pass: user, Name: d.mostly(name), Headers: true, NoResponders: true, Echo: true, Protocol: 1}
	if p.leaf {
		hello = &routewire.LeafConnect{
			User: user, Pass: user, ServerID: d.mostly(name), Name: d.mostly(name), Cluster: d.mostly(name, "leaves"), Headers: true, Proto: 3,
			Dunlin: pick(d, "", "1.0.0"),
		}
	}
	filler{d, "a"}.change(hello, pick(d, 0, 0, 1, 2))
	p.sendf("CONNECT %s", d.encode(hello))
}

func (w *world) subscribe(d dice) {
	p, queue := w.speaker(d), pick(d, "", "", d.mostly("q", "q", jsapi.DirectGroup))
	switch {
	case !d.oneIn(4):
		p.subscribe(d.filter(), queue, pick(d, d.numeral(), d.numeral(), d.mostly("7")))
	case p.leaf:
		p.sendf("LS- %s %s", d.filter(), queue)
	default:
		p.sendf("UNSUB %d %s", 1+d.number(), pick(d, "", d.numeral()))
	}
}

// reply is the reply subject of a message. A leaf node may name queue groups with it.
func (p *peer) reply(d dice) string {
	reply := pick(d, "", d.mostly(p.inbox()+"0"), d.subject())
	if !p.leaf || !d.oneIn(3) {
		return reply
	}
	queues := d.mostly("q", "q q", jsapi.DirectGroup)
	if reply == "" {
		return "| " + queues
	}
	return "+ " + reply + " " + queues
}

func (w *world) publish(d dice) {
	p := w.speaker(d)
	for range pick(d, 1, 1, 2, 5) {
		p.publish(d.subject(), p.reply(d), d.someHeader(3), d.body())
	}
}

// publishReserved uses the subjects of servers themselves.
func (w *world) publishReserved(d dice) {
	p := w.speaker(d)
	body := pick(d, d.body(), fmt.Appendf(nil, `{%q:%s}`, pick(d, "offset", "limit", "cid", "seq", "batch"), d.numeral()),
		fmt.Appendf(nil, `{%q:%q}`, pick(d, "client_id", "filter_subject", "sort", "user"), d.mostly("device0", "a.>")))
	p.publish(pick(d, reserved...)+pick(d, "", "", "."+d.subject()), pick(d, p.reply(d), pick(d, reserved...)), d.someHeader(2), body)
}

func (w *world) count(d dice) {
	p := w.speaker(d)
	p.publish(d.mostly(d.literal("c")), p.reply(d), d.header(d.IntN(2), "Nats-Incr: "+pick(d, "+", "-")+d.numeral()), nil)
}

func (w *world) schedule(d dice) {
	p, home := w.speaker(d), pick(d, "a", "a", "x")
	header := d.header(d.IntN(2), "Nats-Schedule: "+d.mostly(scheduleText(d)), "Nats-Schedule-Target: "+d.mostly(d.literal(home)))
	p.publish(d.mostly(d.literal(home)), p.reply(d), header, d.body())
}

// publishBatch sends an atomic or a fast batch, which may have gaps or no end.
func (w *world) publishBatch(d dice) {
	p, home, id, atomic := w.speaker(d), pick(d, "a", "a", "b", "x"), d.mostly("b1", "b2"), d.oneIn(2)
	for i, last := 1, 1+d.IntN(5); i <= last; i++ {
		seq, commits, extra := fmt.Sprint(i), i == last && !d.oneIn(6), pick(d, 0, 0, 0, 1)
		if d.odd() {
			seq = d.numeral()
		}
		reply, lines := p.inbox()+"0", []string{"Nats-Batch-Id: " + id, "Nats-Batch-Sequence: " + seq}
		if commits {
			lines = append(lines, "Nats-Batch-Commit: "+d.mostly(jsapi.CommitWith, jsapi.CommitWithout))
		}
		if !atomic {
			op := min(jsapi.FastOp(i-1), pick(d, jsapi.FastAppend, jsapi.FastAppend, jsapi.FastPing))
			if commits {
				op = pick(d, jsapi.FastCommit, jsapi.FastCommitLast)
			}
			reply, lines = fmt.Sprintf("%s%s.%s.%s.%s.%d.$FI", p.inbox(), id, d.numeral(), pick(d, "ok", "fail"), seq, op), nil
		}
		p.publish(d.mostly(d.literal(home)), reply, d.header(extra, lines...), d.body())
	}
}

// respond answers messages that have arrived: deliveries, flow control, chunks of snapshots and requests.
func (w *world) respond(d dice) {
	p := w.speaker(d)
	if d.oneIn(2) {
		p.request("$JS.API.CONSUMER.MSG.NEXT."+pick(d, "S.c", "W.c", "X.e"), nil, []byte(d.numeral()), time.Millisecond)
	}
	for range pick(d, 1, 2, 6) {
		tokens := strings.Split(p.recentReply(d), ".")
		if len(tokens) == 1 {
			return
		}
		if d.odd() {
			tokens[d.IntN(len(tokens))] = fmt.Sprint(uint64(d.extreme()))
		}
		body := d.mostly("", "+ACK", "+ACK", "-NAK", "-NAK "+d.duration().String(), `-NAK {"delay":`+d.numeral()+"}", "+WPI", "+TERM", "+TERM why", "+NXT "+d.numeral())
		p.publish(strings.Join(tokens, "."), pick(d, "", "", p.reply(d)), d.rareHeader(), []byte(body))
	}
}

// misbehave damages an operation, sends one that is out of place, or leaves.
func (w *world) misbehave(d dice) {
	p := w.speaker(d)
	switch d.IntN(5) {
	case 0:
		p.introduce(d, "again", pick(d, "a", "b"))
	case 1:
		info := new(routewire.LeafInfo)
		filler{d, "a"}.change(info, 5)
		p.sendf("INFO %s", d.encode(info))
	case 2:
		p.sendf("%s", pick(d, "PING", "PONG", "+OK", "-ERR '"+d.mostly("Stale Connection", "Loop detected")+"'", "RS+ BYSTANDER >", "RMSG BYSTANDER a.1 0\r\n",
			"QMSG a.1 | q 0 0\r\n", "A+ A", "SUB", "PUB a.1 "+d.numeral(), "HPUB a.1 "+d.numeral()+" 2\r\nhi"))
	case 3:
		p.send(d.damage(p.encode(d.subject(), p.reply(d), d.someHeader(2), d.body())))
	}
	w.sleep(time.Millisecond)
	w.note("  %s hangs up", p.name)
	p.close()
}

// monitor has every server describe what the steps have left in it.
func (w *world) monitor(d dice) {
	p := &peer{name: "operator"}
	w.dial(p, pick(d, w.machines...), clientPort, (*peer).readOperation)
	p.sendf(`CONNECT {"verbose":false,"user":"sys","pass":"sys"}`)
	p.subscribe(p.inbox()+">", "", "1")
	kind, options, _ := strings.Cut(pick(d, "VARZ", `CONNZ {"subscriptions_detail":true,"auth":true,"state":2}`, `SUBSZ {"subscriptions":true}`,
		`JSZ {"accounts":true,"streams":true,"consumer":true,"config":true,"raft":true}`, `LEAFZ {"subscriptions":true}`, `ROUTEZ {"subscriptions":true}`,
		`GATEWAYZ {"accounts":true,"subscriptions":true}`, `ACCOUNTZ {"account":"A"}`, "HEALTHZ", `RAFTZ {"account":"A"}`), " ")
	p.request("$SYS.REQ.SERVER.PING."+kind, nil, []byte(options), responseTime)
	p.close()
}
