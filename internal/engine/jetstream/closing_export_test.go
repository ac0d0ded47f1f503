package jetstream

// HasMoved reports whether the roster lists a stream with that many replicas, after a change that is complete.
func (e *Engine) HasMoved(account, name string, replicas int) bool {
	s := e.member.group().Lookup(account, name)
	return s != nil && s.InitialVoters != nil && s.Move == nil && len(s.Replicas) == replicas
}
