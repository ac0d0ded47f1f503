package authn

import (
	"slices"

	"dunlin/internal/core/perm"
)

// restriction returns narrower permissions for a user in the account of an auth callout service.
type restriction func(*perm.Permissions) *perm.Permissions

// guarded is for the users of the service itself: only servers may send it requests.
func guarded(p *perm.Permissions) *perm.Permissions {
	var out perm.Permissions
	if p != nil {
		out = *p
	}
	out.Publish = denying(out.Publish, CalloutSubject)
	return &out
}

// confined is for users that are admitted to the service's account. They must not read requests, which contain the
// passwords of others, or read or send answers.
func confined(p *perm.Permissions) *perm.Permissions {
	out := guarded(p)
	out.Publish = denying(out.Publish, CalloutInbox+">")
	out.Subscribe = denying(denying(out.Subscribe, CalloutSubject), CalloutInbox+">")
	return out
}

func denying(rule *perm.Subjects, subj string) *perm.Subjects {
	var out perm.Subjects
	if rule != nil {
		out = *rule
	}
	if !slices.Contains(out.Deny, subj) {
		out.Deny = append(slices.Clone(out.Deny), subj)
	}
	return &out
}

// confine restricts id if it is in the account of the configured service.
func (c *Callout) confine(id *Identity) (*Identity, error) {
	if id.Account != c.account() {
		return id, nil
	}
	return restrict(id, confined)
}

// restrict returns a copy of id with narrower permissions.
func restrict(id *Identity, limit restriction) (*Identity, error) {
	p := limit(id.RawPermissions)
	set, err := perm.Compile(p)
	if err != nil {
		return nil, refuse(ErrAuthorization, quoted("User", id.User), err.Error())
	}
	c := *id
	c.RawPermissions, c.Permissions = p, set
	return &c, nil
}
