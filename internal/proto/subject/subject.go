package subject

// The characters that give a subject its structure.
const (
	Sep  = '.' // between tokens
	Any  = '*' // as a whole token, matches any one token
	Rest = '>' // as the whole last token, matches one or more tokens
)

// Text is a subject as it appears on the wire or in a configuration.
type Text interface{ ~string | ~[]byte }

// Next splits off the first token of s. more says that a separator followed it, so there is a rest even if it is empty
// ("a." has the tokens "a" and "").
func Next[T Text](s T) (token, rest T, more bool) {
	for i := 0; i < len(s); i++ {
		if s[i] == Sep {
			return s[:i], s[i+1:], true
		}
	}
	return s, s[len(s):], false
}

// IsAny reports whether token is the wildcard '*'.
func IsAny[T Text](token T) bool { return len(token) == 1 && token[0] == Any }

// IsRest reports whether token is the wildcard '>'.
func IsRest[T Text](token T) bool { return len(token) == 1 && token[0] == Rest }

// Valid reports whether a configuration may contain s as a subject to subscribe to: it has a valid shape, and at most
// LenMax bytes.
func Valid[T Text](s T) bool { return len(s) <= LenMax && ValidShape(s) }

// ValidShape reports whether s is well-formed, and has no white space (space, tab, CR, LF, FF). It is Valid for what is
// already stored, which may be older than LenMax.
func ValidShape[T Text](s T) bool {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case ' ', '\t', '\r', '\n', '\f':
			return false
		}
	}
	return Wellformed(s)
}

// Wellformed reports whether a client can subscribe to s: it has no empty token, and '>' only as the last token.
// Wildcard characters inside a longer token are ordinary characters, as in nats-server.
func Wellformed[T Text](s T) bool {
	if len(s) == 0 {
		return false
	}
	start := 0
	for i := 0; i <= len(s); i++ {
		if i < len(s) && s[i] != Sep {
			continue
		}
		if i == start {
			return false
		}
		if i-start == 1 && s[start] == Rest && i != len(s) {
			return false
		}
		start = i + 1
	}
	return true
}

// ValidLiteral reports whether a client may publish to s: it is valid and has no wildcards.
func ValidLiteral[T Text](s T) bool { return Valid(s) && IsLiteral(s) }

// IsLiteral reports whether s has no wildcard token. It does not check anything else.
func IsLiteral[T Text](s T) bool {
	for i := 0; i < len(s); i++ {
		if c := s[i]; c == Any || c == Rest {
			if (i == 0 || s[i-1] == Sep) && (i+1 == len(s) || s[i+1] == Sep) {
				return false
			}
		}
	}
	return true
}

// Tokens returns the number of tokens of s. The empty subject has none.
func Tokens[T Text](s T) int {
	if len(s) == 0 {
		return 0
	}
	n := 1
	for i := 0; i < len(s); i++ {
		if s[i] == Sep {
			n++
		}
	}
	return n
}

// HasEmptyToken reports whether s is empty, begins or ends with a separator, or has two in a row. Such a subject can be
// published to, but reaches nobody.
func HasEmptyToken[T Text](s T) bool {
	if len(s) == 0 || s[0] == Sep || s[len(s)-1] == Sep {
		return true
	}
	for i := 1; i < len(s); i++ {
		if s[i] == Sep && s[i-1] == Sep {
			return true
		}
	}
	return false
}

// Matches reports whether pattern matches the literal subject.
func Matches[L, P Text](literal L, pattern P) bool {
	if len(literal) == 0 || len(pattern) == 0 {
		return false
	}
	for {
		lt, lrest, lmore := Next(literal)
		pt, prest, pmore := Next(pattern)
		if len(lt) == 0 {
			return false
		}
		if IsRest(pt) {
			return !HasEmptyToken(literal)
		}
		if !IsAny(pt) && string(lt) != string(pt) {
			return false
		}
		if !lmore || !pmore {
			return lmore == pmore
		}
		literal, pattern = lrest, prest
	}
}

// Covers reports whether outer matches every subject that inner matches. Both may contain wildcards.
func Covers[O, I Text](outer O, inner I) bool {
	for {
		ot, orest, omore := Next(outer)
		it, irest, imore := Next(inner)
		switch {
		case IsRest(ot):
			return len(it) > 0
		case IsRest(it):
			return false
		case IsAny(ot):
			if len(it) == 0 {
				return false
			}
		case IsAny(it), string(ot) != string(it):
			return false
		}
		if !omore || !imore {
			return omore == imore
		}
		outer, inner = orest, irest
	}
}

// Overlap reports whether there is a subject that both a and b match.
func Overlap[A, B Text](a A, b B) bool {
	for {
		at, arest, amore := Next(a)
		bt, brest, bmore := Next(b)
		if len(at) == 0 || len(bt) == 0 {
			return false
		}
		if IsRest(at) || IsRest(bt) {
			return true
		}
		if !IsAny(at) && !IsAny(bt) && string(at) != string(bt) {
			return false
		}
		if !amore || !bmore {
			return amore == bmore
		}
		a, b = arest, brest
	}
}

// Intersect returns the pattern for all subjects that both a and b match. ok is false if there are none.
func Intersect(a, b string) (both string, ok bool) {
	out := make([]byte, 0, max(len(a), len(b)))
	for {
		ta, restA, moreA := Next(a)
		tb, restB, moreB := Next(b)
		switch {
		case IsRest(ta):
			return string(append(out, b...)), true
		case IsRest(tb):
			return string(append(out, a...)), true
		case IsAny(ta):
			out = append(out, tb...)
		case IsAny(tb) || ta == tb:
			out = append(out, ta...)
		default:
			return "", false
		}
		if moreA != moreB {
			return "", false
		}
		if !moreA {
			return string(out), true
		}
		out = append(out, Sep)
		a, b = restA, restB
	}
}
