package link

import "dunlin/internal/peer/conn"

// reader makes a conn.Reader of the protocol that a link speaks.
type reader struct {
	conn.Consumer
	link *Conn
}

func (r reader) Label() string { return r.link.Label() }

func (r reader) Abandon() {
	c := r.link
	for _, in := range c.active {
		if in != nil { // otherwise EndBatch has got that far
			in.pub.Abandon()
		}
	}
	c.Stopped, c.active = true, nil
}
