package audit

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// Severity says how urgent a finding is.
type Severity string

// Severities, worst first.
const (
	Critical Severity = "critical" // messages are being lost or refused, or anybody can get in
	Warning  Severity = "warning"  // something will fail, or fails if one more thing does
	Note     Severity = "note"     // worth knowing, but possibly intended
)

var severities = []Severity{Critical, Warning, Note}

// Finding is one kind of problem, with all the places that have it.
type Finding struct {
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	Finding  string   `json:"finding"`
	Places   []string `json:"places"`
	Reason   string   `json:"reason"`
	Remedy   string   `json:"remedy"`
}

// Facts are what all servers report at one moment.
type Facts struct {
	Now     time.Time
	Servers []Server // by name
	Silent  []string // names of known servers that did not answer
}

// Server is what one server reports.
type Server struct {
	Name, ID string
	Skew     time.Duration // how far its clock differs
	Unwell   string        // why /healthz fails, "" if it succeeds
	Varz     sysapi.Varz
	Jsz      sysapi.Jsz        // with the details of the streams that this server leads
	Slowest  []sysapi.ConnInfo // clients with the most pending bytes
	Routes   []sysapi.RouteInfo
	Gateways sysapi.Gatewayz
}

// drained reports whether an operator has told the server to send its clients away, before it is stopped.
func (s *Server) drained() bool { return s.Unwell == sysapi.HealthLameDuck }

// check finds one kind of problem.
type check struct {
	id       string
	severity Severity
	finding  string // a title: "Streams without a limit"
	reason   string
	remedy   string
	places   func(f *Facts) []string
}

// Checks is how many checks there are.
func Checks() int { return len(all()) }

func all() []check {
	return slices.Concat(serverChecks, accessChecks, networkChecks, storageChecks, streamChecks, consumerChecks, destinationChecks)
}

// Run returns what the checks find, worst first.
func Run(f *Facts) []Finding {
	found := []Finding{}
	for _, c := range all() {
		if places := c.places(f); len(places) > 0 {
			found = append(found, Finding{c.id, c.severity, c.finding, places, c.reason, c.remedy})
		}
	}
	slices.SortStableFunc(found, func(a, b Finding) int {
		return slices.Index(severities, a.Severity) - slices.Index(severities, b.Severity)
	})
	return found
}

// servers turns a test of one server, which returns "" or what is wrong there, into a check.
func servers(test func(f *Facts, s *Server) string) func(*Facts) []string {
	return func(f *Facts) (places []string) {
		for i := range f.Servers {
			if text := test(f, &f.Servers[i]); text != "" {
				places = append(places, f.Servers[i].Name+": "+text)
			}
		}
		return places
	}
}

// stream is a stream and its location.
type stream struct {
	*sysapi.JszStream
	account string
	leader  *Server
}

func (s *stream) String() string { return within(s.Name, s.account) }

// within adds the account to the name of something. Most systems have only one account.
func within(name, account string) string {
	if account == sysapi.GlobalAccount {
		return name
	}
	return fmt.Sprintf("%s (account %s)", name, account)
}

// streams yields the streams of all servers, each once, as its leader reports it.
func (f *Facts) streams() iter.Seq[*stream] {
	return func(yield func(*stream) bool) {
		for i := range f.Servers {
			for _, a := range f.Servers[i].Jsz.AccountDetails {
				for _, s := range a.Streams {
					if !yield(&stream{s, a.Name, &f.Servers[i]}) {
						return
					}
				}
			}
		}
	}
}

// eachStream turns a test of one stream into a check of all streams with a known configuration.
func eachStream(test func(f *Facts, s *stream, c *jsapi.StreamConfig) string) func(*Facts) []string {
	return func(f *Facts) (places []string) {
		for s := range f.streams() {
			if s.Config == nil {
				continue
			}
			if text := test(f, s, s.Config); text != "" {
				places = append(places, s.String()+": "+text)
			}
		}
		return places
	}
}

// eachConsumer turns a test of one consumer into a check of all consumers that clients use.
func eachConsumer(test func(f *Facts, c *jsapi.ConsumerInfo) string) func(*Facts) []string {
	return func(f *Facts) (places []string) {
		for s := range f.streams() {
			for _, c := range s.Consumers {
				if text := test(f, c); text != "" {
					places = append(places, within(s.Name+" > "+c.Name, s.account)+": "+text)
				}
			}
		}
		return places
	}
}

// nearly reports whether used is at least nine tenths of most; a limit of 0 or less is none.
func nearly[N int | int64 | uint64](used, most N) bool {
	return most > 0 && float64(used) >= 0.9*float64(most)
}

// uneven reports whether one of several servers has much more of something than another: the difference exceeds a fair
// share. Small numbers do not matter.
func uneven(counts []int, few int) bool {
	total := 0
	for _, n := range counts {
		total += n
	}
	return len(counts) > 1 && total >= few && (slices.Max(counts)-slices.Min(counts))*len(counts) > total
}

// size formats bytes for people.
func size[N int | int64 | uint64](bytes N) string {
	n, unit := float64(bytes), 0
	units := []string{"bytes", "KB", "MB", "GB", "TB"}
	for n >= 1000 && unit < len(units)-1 {
		n /= 1000
		unit++
	}
	if unit == 0 || n >= 100 {
		return fmt.Sprintf("%.0f %s", n, units[unit])
	}
	return fmt.Sprintf("%.1f %s", n, units[unit])
}

// since formats how long ago something happened.
func since(f *Facts, at time.Time) string { return sysapi.Age(f.Now.Sub(at)).String() }
