package broker

// Abandon ends the use of a publisher that a panic has interrupted. It drops the messages that were gathered, because
// one of them may be the cause, and flushes what was delivered, because other publishers rely on that. Afterwards,
// only FlushAll may be called, which does nothing.
func (p *Publisher) Abandon() {
	for _, c := range p.across {
		c.pub.Abandon()
	}
	for _, f := range p.Touched {
		if f != nil { // otherwise KeepPromises has got that far
			f.Flush()
		}
	}
	p.Touched, p.run, p.filled = nil, nil, 0
}
