package jetstream

// Changing reports whether replicas of a stream are being exchanged on this server. Until that has finished, a majority
// of the old replicas must also agree.
func (e *Engine) Changing(account, stream string) bool {
	p := e.Partition(account, stream)
	if p == nil {
		return false
	}
	log := p.log.Load()
	return log != nil && len(log.Status().Members.Outgoing) > 0
}

// SaveRoster writes the roster to its file, as when the journal needs the space.
func (e *Engine) SaveRoster() error { return e.member.group().Save() }
