package jetstream

import "dunlin/internal/core/sublist"

// listens reports whether anybody subscribes to a subject.
func (t *tenant) listens(subj string) bool {
	var r sublist.Result
	t.account.Subs.Match([]byte(subj), &r)
	return !r.Empty()
}
