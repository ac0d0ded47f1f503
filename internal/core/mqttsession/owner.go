package mqttsession

import "strings"

// Owner is the authenticated identity that a session belongs to, as KIND:NAME.
type Owner string

// Name returns the user name under which the owner's sessions are stored. For the kind "user" that is the bare name, as
// in versions that had no owners, unless it could be mistaken for an owner of another kind.
func (o Owner) Name() string {
	if name, ok := strings.CutPrefix(string(o), "user:"); ok && !strings.Contains(name, ":") {
		return name
	}
	return string(o)
}

// Key returns the key of the owner's session with a client ID.
func (o Owner) Key(client string) string { return Key(o.Name(), client) }
