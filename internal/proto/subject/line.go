package subject

import (
	"crypto/sha256"
	"encoding/hex"
)

// LenMax is the longest subject, filter, reply subject or queue name that a server accepts, in bytes. Servers close a
// connection between them when a line exceeds 64 KiB, and one line may have a subject, a reply subject and a queue name,
// next to the names and prefixes that servers add.
const LenMax = 16 << 10

// Fits reports whether s can be one word of a protocol line: it has between 1 and LenMax bytes, and no separator. This
// is the least that a subject to publish to, a reply subject or a queue name must satisfy, wherever it comes from.
func Fits[T Text](s T) bool { return len(s) > 0 && len(s) <= LenMax && !HasSeparator(s) }

// ValidInterest reports whether a subscription to filter is possible. queue is empty for a plain subscription.
func ValidInterest[F, Q Text](filter F, queue Q) bool {
	return Fits(filter) && Wellformed(filter) && (len(queue) == 0 || Fits(queue))
}

// HasSeparator reports whether s contains a byte that ends a word or a line of the protocol: space, tab, CR or LF.
func HasSeparator[T Text](s T) bool {
	// All separators are below '!'. Eight bytes at a time are tested for such a byte, and only a hit is looked at closely.
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	if len(s) >= 8 {
		low := uint64(0)
		for at := 0; at < len(s); at += 8 {
			b := s[min(at, len(s)-8):]
			_ = b[7]
			w := uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16 | uint64(b[3])<<24 |
				uint64(b[4])<<32 | uint64(b[5])<<40 | uint64(b[6])<<48 | uint64(b[7])<<56
			low |= (w - '!'*ones) &^ w
		}
		if low&highs == 0 {
			return false
		}
	}
	for i := 0; i < len(s); i++ {
		if isSeparator(s[i]) {
			return true
		}
	}
	return false
}

func isSeparator(c byte) bool { return c <= ' ' && (c == ' ' || c == '\t' || c == '\r' || c == '\n') }

// Escape returns s in a form that is one word of a protocol line, for subjects that are already stored or that a
// transform has made. A separator becomes "%" and its two hexadecimal digits, and an empty subject "%00". Any other
// subject is returned as it is.
func Escape(s []byte) []byte {
	if len(s) == 0 {
		return []byte("%00")
	}
	if !HasSeparator(s) {
		return s
	}
	const digits = "0123456789ABCDEF"
	out := make([]byte, 0, len(s)+8)
	for _, c := range s {
		if isSeparator(c) {
			out = append(out, '%', digits[c>>4], digits[c&15])
		} else {
			out = append(out, c)
		}
	}
	return out
}

// Shorten returns s if it has at most LenMax bytes. Otherwise it replaces the end by "~" and a hash, so that different
// subjects stay different.
func Shorten(s []byte) []byte {
	const hashBytes = 16
	const kept = LenMax - len("~") - 2*hashBytes
	if len(s) <= LenMax {
		return s
	}
	sum := sha256.Sum256(s)
	return hex.AppendEncode(append(s[:kept:kept], '~'), sum[:hashBytes])
}
