package mqtt

import (
	"cmp"
	"fmt"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// resender repeats the packets that a client has not acknowledged within AckWait, as nats-server does. MQTT 5 forbids
// that. The connection keeps no copy of a message, so it is read from its stream again. The lock guards this type.
type resender struct {
	conn    *conn
	timer   *time.Timer
	running bool
}

// start is called for each packet that the client has to acknowledge.
func (r *resender) start() {
	c := r.conn
	if r.running || c.version != mqttwire.V311 {
		return
	}
	r.running = true
	step := max(c.settings().AckWait/mqttsession.AckWaitSteps, time.Millisecond)
	if r.timer != nil {
		r.timer.Reset(step)
		return
	}
	r.timer = time.AfterFunc(step, func() { c.acct.service.group.Run(r.step) })
}

// restart is called when AckWait may have changed.
func (r *resender) restart() {
	if r.running {
		r.running = false
		r.start()
	}
}

// stop is called without the lock when the connection has ended.
func (r *resender) stop() {
	r.conn.queue.Lock()
	defer r.conn.queue.Unlock()
	if r.timer != nil {
		r.timer.Stop()
	}
}

// step lets a part of AckWait pass.
func (r *resender) step() {
	c := r.conn
	c.queue.Lock()
	r.running = false
	if c.queue.Closing() || c.freeWindow() == c.window {
		c.queue.Unlock()
		return
	}
	r.start()
	if c.queue.Pending() > 0 || c.session.Saving { // the first packets may not even have left
		c.queue.Unlock()
		return
	}
	overdue := c.groups.AppendOverdue(c.log.AppendOverdue(nil))
	if p := c.retained.Current(); p != nil {
		overdue = p.AppendOverdue(overdue)
	}
	var releases []byte
	for _, f := range overdue {
		if f.Received {
			releases = mqttwire.AppendAck(releases, mqttwire.Pubrel, f.ID, mqttwire.CodeSuccess, c.version)
			continue
		}
		stream := mqttstore.MessagesStream
		if mqttsession.IsRetainedID(f.ID) {
			stream = mqttstore.RetainedStream
		}
		c.requestRead(stream, kindResend, uint64(f.ID), fmt.Appendf(nil, `{"seq":%d}`, f.Seq))
	}
	if releases != nil && c.session.persistent { // the first PUBREL may be missing because its save has failed
		c.session.Waiting, releases = append(c.session.Waiting, releases...), nil
		c.session.beginSave()
	}
	c.unlock(c.writer.writePacket(releases))
	c.queue.Flush()
}

// handleRead sends a message that step has requested, unless it is gone or has been acknowledged meanwhile.
func (r *resender) handleRead(id uint16, m *wire.Msg) (over bool) {
	c, header := r.conn, m.Body[:m.Header]
	seq, plain := mqttstore.SeqOf(header), mqttstore.StoredSubject(header, mqttstore.LogPrefix)
	out := mqttwire.Message{ID: id, Dup: true}
	var sub *subscription
	switch p, d := c.retained.Current(), c.groups.Deliveries[id]; {
	case mqttstore.IsStatus(header):
	case c.log.AwaitsReceipt(id, seq):
		sub, _ = c.subs.bestMatch(header, plain, seq, nil) // for the options of a bridge
		out.QoS = c.log.KeepQoS(seq, 0)
	case p != nil && p.AwaitsReceipt(id, seq):
		m, _ = unwrapRetained(m)
		plain, out.QoS, out.Retain = mqttstore.StoredSubject(header, mqttstore.RetainedPrefix), p.KeepQoS(seq, 0), true
	case d != nil && d.Seq == seq && !d.Received:
		out.QoS = d.QoS
	}
	if out.QoS > 0 && len(plain) > 0 && c.client.MayReceive(plain) {
		_, _, over = c.writer.writeMessage(m, plain, cmp.Or(sub, new(subscription)), &out)
	}
	return over
}
