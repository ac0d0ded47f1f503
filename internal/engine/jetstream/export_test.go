package jetstream

// SaveVotes writes the file of the votes, as a long journal would cause.
func (e *Engine) SaveVotes() error { return e.env.Net.Votes.Save() }
