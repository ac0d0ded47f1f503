package authn

// FromIssuer reports whether the user has logged in with a token of an OpenID Connect issuer.
func (id *Identity) FromIssuer() bool { return id != nil && id.by == byIssuer }
