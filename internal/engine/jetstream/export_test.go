package jetstream

// SaveVotes writes the file of the votes, as a long journal would cause.
func (e *Engine) SaveVotes() error { return e.env.Net.Votes.Save() }

// LastSurvey identifies the last time that a health check has visited all streams.
func (e *Engine) LastSurvey() any { return e.surveyed.Load() }

// SaveCatalog writes the catalog, even if it has not changed.
func (e *Engine) SaveCatalog() error {
	e.catalog.Forget(0)
	return e.catalog.Save()
}
