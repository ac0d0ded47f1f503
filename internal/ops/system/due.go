package system

import (
	"context"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/history"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
)

const (
	// Figures are published soon after the start, then less often.
	statszFirst = 250 * time.Millisecond
	statszEvery = 10 * time.Second
	// statszGap is the shortest time between two of them: of many servers that start together, each one notices every
	// other one.
	statszGap = time.Second
	// connsEvery is how often the number of an account's connections is published if it does not change.
	connsEvery = 30 * time.Second
	// restShare limits counting the connections of accounts: the server then waits this many times longer than it took.
	// Even with a flood of clients, that uses a tenth of a core.
	restShare = 9
)

// dues are announcements that are due soon.
type dues struct {
	wake chan struct{} // has one place

	mu    sync.Mutex
	conns map[*account.Account]struct{} // those whose connections have changed
	greet bool                          // another server is new here
}

func (d *dues) look() {
	select {
	case d.wake <- struct{}{}:
	default: // it is about to check anyway
	}
}

// Changed reports that the number of connections of acc has changed.
func (s *System) Changed(acc *account.Account) {
	if acc.Name == account.Global { // as in nats-server, it is not counted across servers
		return
	}
	s.due.mu.Lock()
	s.due.conns[acc] = struct{}{}
	s.due.mu.Unlock()
	s.due.look()
}

// Greet schedules an announcement of this server to the others, and a request for their figures, because there may be a
// new server.
func (s *System) Greet() {
	s.due.mu.Lock()
	s.due.greet = true
	s.due.mu.Unlock()
	s.due.look()
}

// greeting reports whether Greet was called since the last call.
func (s *System) greeting() (asked bool) {
	s.due.mu.Lock()
	defer s.due.mu.Unlock()
	asked, s.due.greet = s.due.greet, false
	return asked
}

// run does what is due, until the server ends.
func (s *System) run(ctx context.Context) {
	every, told, greets := statszFirst, time.Time{}, false
	statsz := time.NewTimer(every)
	defer statsz.Stop()
	beat := time.NewTicker(connsEvery)
	defer beat.Stop()
	points := time.NewTicker(history.Every)
	defer points.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-statsz.C:
			told = time.Now()
			s.TellStatsz()
			s.sweep(told)
			if greets {
				greets = false
				s.askAll()
			}
			every = min(2*every, statszEvery)
			statsz.Reset(every)
		case now := <-points.C:
			s.remember(now)
		case <-beat.C:
			for _, a := range s.Host.Accounts() {
				if a.Connections() > 0 {
					s.Changed(a)
				}
			}
		case <-s.due.wake:
			began := time.Now()
			if s.greeting() {
				greets, every = true, statszFirst
				statsz.Reset(max(statszGap-began.Sub(told), 0))
			}
			s.tellConns()
			if !pause(ctx, restShare*time.Since(began)) {
				return
			}
		}
	}
}

func pause(ctx context.Context, d time.Duration) bool {
	return d < time.Millisecond || task.Sleep(ctx, d)
}

// connsSubjects are the subjects of the event. nats-server still reads the old one.
func connsSubjects(acc string) [2]string {
	return [2]string{"$SYS.SERVER.ACCOUNT." + acc + ".CONNS", accountSubject(acc, "SERVER.CONNS")}
}

// tellConns publishes the number of connections of accounts for which it has changed. It counts them all in one pass.
func (s *System) tellConns() {
	s.due.mu.Lock()
	changed := s.due.conns
	s.due.conns = make(map[*account.Account]struct{})
	s.due.mu.Unlock()
	var names []string
	for a := range changed {
		if subjects := connsSubjects(a.Name); subject.ValidLiteral(subjects[0]) && (s.events.Wanted(subjects[0]) || s.events.Wanted(subjects[1])) {
			names = append(names, a.Name)
		}
	}
	if len(names) == 0 {
		return
	}
	for _, stat := range s.Source.AccountStats(names...) {
		e := event(sysapi.TypeConns)
		for _, subj := range connsSubjects(stat.Account) {
			s.say(subj, func(i *sysapi.ServerInfo) any { return &sysapi.ConnsEvent{Event: e, Server: i, AccountStat: stat} })
		}
	}
}
