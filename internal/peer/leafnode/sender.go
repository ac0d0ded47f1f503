package leafnode

import "dunlin/internal/core/perm"

// Permissions implements broker.Sender. If a hub allows responses, any reply subject of its requests may go out.
func (o *outlet) Permissions() perm.Set {
	r := o.conn.rights.Load()
	if r.answers != nil {
		return perm.Directions(r.here.lists(), nil)
	}
	return perm.Directions(r.here.lists(), r.out.lists())
}
