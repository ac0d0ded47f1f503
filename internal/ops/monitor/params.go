package monitor

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// params reads a query. It keeps the first error, and everything read after it has its default value. An endpoint
// therefore reads all its parameters, in nats-server's order, and checks err once. The texts of err are nats-server's,
// because scripts match them.
type params struct {
	values url.Values
	asked  bool // by Ask
	err    error
}

func (p *params) text(name string) string { return p.values.Get(name) }

func (p *params) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

func (p *params) flag(name string) bool { return decodeParam(p, name, "boolean", strconv.ParseBool) }

// flagOrDetail reads a boolean that may also be "detail".
func (p *params) flagOrDetail(name string) (on, detail bool) {
	if strings.EqualFold(p.text(name), "detail") {
		return true, true
	}
	return p.flag(name), false
}

func (p *params) number(name string) int { return decodeParam(p, name, "int", strconv.Atoi) }

func (p *params) id(name string) uint64 {
	return decodeParam(p, name, "uint64", func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) })
}

// decodeParam returns the zero value if the parameter is missing, or if an earlier one was wrong.
func decodeParam[T any](p *params, name, kind string, parse func(string) (T, error)) (v T) {
	s := p.text(name)
	if s == "" || p.err != nil {
		return v
	}
	v, err := parse(s)
	if err != nil {
		p.fail("Error decoding %s for '%s': %v", kind, name, err)
	}
	return v
}

// pageDefault is how many items a list shows without limit.
const pageDefault = 1024

// page is a valid window of a list: nothing is negative, and the limit is not 0.
type page struct{ offset, limit int }

// page reads offset and limit, in this order, as nats-server does.
func (p *params) page() page {
	w := page{offset: max(p.number("offset"), 0)}
	if w.limit = p.number("limit"); w.limit <= 0 {
		w.limit = pageDefault
	}
	return w
}

// cut returns the bounds of the window in a list of n items.
func (w page) cut(n int) (lo, hi int) {
	lo = min(w.offset, n)
	return lo, lo + min(w.limit, n-lo)
}
