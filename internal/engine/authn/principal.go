package authn

// userKind begins the principal of a user who has a name on this server.
const userKind = "user:"

// Principal names who has logged in, as KIND:NAME. It is unique within the account, the same on every server, and is
// stored as the owner of MQTT sessions, so its form must not change.
//
// It contains a name from CONNECT only where nothing else tells clients apart: without authentication, and if a callout
// service accepts that name without returning one. All clients without credentials are one principal, and so are all
// that know the token.
func (id *Identity) Principal() string {
	switch {
	case id.by == byDefault, id.by == byNothing && id.User == redacted:
		return userKind
	case id.by == byToken:
		return "token:"
	case id.by == byJWT:
		return "jwt:" + id.User
	case id.by == byIssuer:
		issuer, _ := id.claims["iss"].(string)
		return "oidc:" + issuer + "#" + id.User // the URL of an issuer has no fragment
	case id.unnamed != "":
		return id.unnamed
	}
	return userKind + id.User
}

// GoesBy reports whether name is one that the configuration, an issuer or a service has given the user of id.
func (id *Identity) GoesBy(name string) bool {
	return name != "" && id.unnamed == "" && (name == id.User || id.Signed != nil && name == id.Signed.User.Name)
}

// Reserves reports whether name belongs to a configured user other than id.
func (a *Authenticator) Reserves(name string, id *Identity) bool {
	u := a.users[name]
	if a.single != nil && a.single.id.User == name {
		u = a.single
	}
	return u != nil && !u.asked && id.Principal() != userKind+name
}
