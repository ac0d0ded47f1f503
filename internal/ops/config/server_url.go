package config

import (
	"net/url"
	"regexp"
	"strings"

	"dunlin/internal/proto/conflang"
)

// serverURL reads the URL of a server. A password may stand in it as it is: with ?, #,
// /, % or blanks, which a URL would have escaped.
func serverURL(text string) (*url.URL, error) {
	text = strings.TrimSpace(text)
	u, err := url.Parse(text)
	scheme, rest, ok := strings.Cut(text, "://")
	at := strings.LastIndexByte(rest, '@')
	if !ok || at < 0 || err == nil && at < len(rest)-len(behindHost(rest)) {
		return u, err
	}
	host, hostErr := url.Parse(scheme + "://" + rest[at+1:])
	if hostErr != nil {
		return nil, hostErr
	}
	name, password, has := strings.Cut(rest[:at], ":")
	if host.User = url.User(unescaped(name)); has {
		host.User = url.UserPassword(unescaped(name), unescaped(password))
	}
	return host, nil
}

// behindHost is what of a URL without its scheme comes behind host and port.
func behindHost(rest string) string {
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		return rest[i:]
	}
	return ""
}

// unescaped reads escapes, unless one of them is none: then % is a letter.
func unescaped(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s
}

var variableName = regexp.MustCompile(`^[A-Z_][A-Z0-9_]*$`)

// warnOfVariable warns about a $NAME in the credentials of u, which is sent as it is. It ignores other text that begins
// with "$", because the warning would show a password.
func (r *reader) warnOfVariable(at conflang.Pos, u *url.URL) {
	password, _ := u.User.Password()
	for _, text := range []string{u.User.Username(), password} {
		if name, ok := strings.CutPrefix(text, "$"); ok && variableName.MatchString(name) {
			r.warn(at, "$%s in a URL is sent as it is; write ${%[1]s} to use the variable", name)
		}
	}
}
