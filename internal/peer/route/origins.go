package route

import (
	"bytes"
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

// The interest of leaf nodes is announced together with the name of their cluster, its origin. Older versions of nats-server,
// which lack "lnocu" in INFO, have only one subscription for each subject and queue group, whoever wants it. They announce
// it with the origin of the latest change, and withdraw it without any. This file translates in both directions.

// flatKey is a subscription as such a server identifies it.
type flatKey struct{ account, subject, queue string }

// heardOrigins has the origin with which an older server has announced a subscription, if it has one. It belongs to the
// reader.
type heardOrigins map[flatKey][]byte

// replace withdraws the earlier announcement of the subscription that the parser has read, unless it has the same origin.
func (h heardOrigins) replace(c *Conn, in *link.Account, wants bool) {
	p := &c.parser
	key := flatKey{in.Name, string(p.Subject), string(p.Queue)}
	if before := h[key]; string(before) != string(p.Origin) {
		c.Wants(in, before, p.Subject, p.Queue, 0, false)
	}
	if delete(h, key); wants && p.Origin != nil {
		h[key] = bytes.Clone(p.Origin)
	}
}

// toldWeights has the weight of each origin in what an older server has been told, by account. It belongs to the teller.
type toldWeights map[string]map[flatKey]map[string]int

// appendLine appends the announcement of the total interest of all origins, after ch. name is the account in the line.
func (w toldWeights) appendLine(dst []byte, acc, name string, ch *interest.Change, weight int, origins bool) []byte {
	total := w.set(flatKey{acc, ch.Subject, ch.Queue}, ch.Origin, weight)
	switch {
	case total == 0:
		return routewire.AppendNoInterest(dst, name, ch.Subject, ch.Queue)
	case origins && ch.Origin != "" && weight > 0 && strings.HasPrefix(ch.Subject, account.LoopPrefix):
		// A leaf node that moves to that server must not find its own subject there. Other subjects get no origin, because
		// it would hide later subscribers from the leaf node's cluster.
		return routewire.AppendOriginInterest(dst, ch.Origin, name, ch.Subject, ch.Queue, total)
	}
	return routewire.AppendInterest(dst, name, ch.Subject, ch.Queue, total)
}

// set stores the weight of one origin, and returns the sum over all.
func (w toldWeights) set(key flatKey, origin string, weight int) (total int) {
	if w[key.account] == nil {
		w[key.account] = make(map[flatKey]map[string]int)
	}
	keys := w[key.account]
	if keys[key] == nil {
		keys[key] = make(map[string]int)
	}
	if keys[key][origin] = weight; weight == 0 {
		delete(keys[key], origin)
	}
	for _, n := range keys[key] {
		total += n
	}
	if total == 0 {
		delete(keys, key)
	}
	return total
}
