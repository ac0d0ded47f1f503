package account

import "strings"

// hopsMax limits how many accounts Listens follows a reply subject through.
const hopsMax = 8

// Listens reports whether a message to a reply subject of a would reach a subscriber. If the subject stands for the request
// of another account, that is the subscriber in that account.
func Listens(a *Account, subj string) bool {
	for range hopsMax {
		t := a.answers.Load()
		if t == nil || !strings.HasPrefix(subj, t.prefix) {
			break
		}
		if a, subj = t.requester(subj); a == nil {
			return false
		}
	}
	return a.Subs.Listens(subj)
}

// requester returns where the answer to a pending request goes; nil if none is pending at subj.
func (t *Answers) requester(subj string) (to *Account, reply string) {
	at, nonce, ok := t.ticket([]byte(subj))
	t.mu.Lock()
	defer t.mu.Unlock()
	if !ok || int(at) >= len(t.slots) || t.slots[at].nonce != nonce {
		return nil, ""
	}
	return t.slots[at].To, string(t.slots[at].Reply)
}
