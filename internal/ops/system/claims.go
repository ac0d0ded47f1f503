package system

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dunlin/internal/engine/directory"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/resolver"
	"dunlin/internal/proto/sysapi"
)

// Claims manages the accounts in operator mode. It is a *directory.Directory.
type Claims interface {
	// Folder returns the folder with the JWTs, or nil if they are not in a folder.
	Folder() *resolver.Folder
	Push(id, text string) (o directory.Outcome, twin bool)
	Delete(text, system string) directory.Outcome
	Lookup(id string) string
	Pack(sum []byte, send func(line string)) []resolver.Deletion
	CatchUp(missed resolver.Deletion, system string) (back bool, o directory.Outcome)
	News(missed resolver.Deletion, system string) bool
	Survivors(missed resolver.Deletion, system string) (back resolver.Deletion, newer []string)
	Merge(lines string)
	Settle(id, text string)
}

const (
	// missedSubject repeats deletions. A nats-server must not receive them, because it would delete accounts that have
	// been restored.
	missedSubject = "$SYS.DUNLIN.CLAIMS.DELETED"
	// survivorsSubject asks for objections to such a deletion. Each server responds with any newer JWTs, and then with
	// a resolver.Deletion.
	survivorsSubject = "$SYS.DUNLIN.CLAIMS.SURVIVORS"
	// survivorsWait is how long to wait for servers that do not respond: those with a cache, and nats-servers. If an
	// objection came too late, clients of an account that was restored would be disconnected.
	survivorsWait = 3 * time.Second
	missedRoom    = 1 << 12 // deletions waiting to be carried out
	packSubject   = "$SYS.REQ.CLAIMS.PACK"
	lookupSubject = "$SYS.REQ.ACCOUNT.%s.CLAIMS.LOOKUP"
	// compareSoon is how long after finding a new server this one compares its accounts with others.
	compareSoon = 250 * time.Millisecond
	// packWait is the maximum time between two accounts from another server.
	packWait = 5 * time.Second
	packRoom = 1 << 16 // accounts waiting to be stored
	// settleAfter is when all servers should have received a push. If accounts were compared earlier, an older push
	// could still replace the result.
	settleAfter = time.Second
	twinsRoom   = 1 << 10 // accounts waiting to be settled
)

// serveClaims subscribes to requests about JWTs, like nats-server with the same kind of resolver.
func (s *System) serveClaims() {
	if s.Claims == nil {
		return
	}
	for _, subj := range []string{"$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", "$SYS.ACCOUNT.*.CLAIMS.UPDATE"} {
		s.claims.Subscribe(subj, "", func(m *local.Msg) {
			words := strings.Split(m.Subject, ".")
			s.push(m, words[len(words)-3])
		})
	}
	folder := s.Claims.Folder()
	if folder == nil {
		return
	}
	s.claims.Subscribe("$SYS.REQ.CLAIMS.UPDATE", "", func(m *local.Msg) { s.push(m, "") })
	s.claims.Subscribe(s.settleInbox("*"), "", func(m *local.Msg) {
		if len(m.Payload) > 0 {
			s.Claims.Settle(strings.TrimPrefix(m.Subject, s.settleInbox("")), string(m.Payload))
		}
	})
	s.Group.Go("settle accounts", s.settleAll)
	s.claims.Subscribe(missedSubject, "", s.noteMissed)
	s.Group.Go("repeat deletions of accounts", s.catchUpAll)
	s.claims.Subscribe("$SYS.REQ.CLAIMS.DELETE", "", func(m *local.Msg) { s.outcome(m, s.Claims.Delete(string(m.Payload), s.Account.Name)) })
	s.claims.Subscribe("$SYS.REQ.CLAIMS.LIST", "", func(m *local.Msg) {
		if m.Reply != "" {
			s.reply(m, nil, &sysapi.ClaimsList{Server: s.info(), Data: append([]string{}, s.Claims.Folder().Accounts()...)})
		}
	})
	if folder.IsCache() {
		return
	}
	s.accounts.Subscribe(fmt.Sprintf(lookupSubject, "*"), "", func(m *local.Msg) { m.Respond(nil, []byte(s.Claims.Lookup(accountOf(m.Subject)))) })
	s.accounts.Subscribe(survivorsSubject, "", func(m *local.Msg) {
		if missed, ok := s.readMissed(m.Payload); ok {
			back, newer := s.Claims.Survivors(missed, s.Account.Name)
			for _, line := range newer {
				m.Respond(nil, []byte(line))
			}
			if text, err := json.Marshal(&back); err == nil {
				m.Respond(nil, text)
			}
		}
	})
	s.long.Subscribe(packSubject, "responder", func(m *local.Msg) {
		deletions := s.Claims.Pack(m.Payload, func(line string) { m.Respond(nil, []byte(line)) })
		m.Respond(nil, nil) // the end
		for _, one := range deletions {
			if text, err := json.Marshal(&one); err == nil { // never fails for plain fields
				s.claims.Publish(missedSubject, "", nil, text)
			}
		}
	})
	s.Group.Go("compare accounts", s.compareAll)
}

// push stores the JWT of an account that an administrator has sent.
func (s *System) push(m *local.Msg, id string) {
	o, twin := s.Claims.Push(id, string(m.Payload))
	s.outcome(m, o)
	if twin {
		select {
		case s.twins <- o.Account:
		default: // this is settled when accounts are next compared
		}
	}
}

// settleAll makes the servers agree on accounts for which two JWTs were issued in the same second, and arrived at some
// servers in a different order. If they were pushed one after the other, the last one is meant, so it is kept if all
// servers have it.
func (s *System) settleAll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-s.twins:
			if !pause(ctx, settleAfter) {
				return
			}
			s.settle(id)
			for range len(s.twins) { // these have also waited
				s.settle(<-s.twins)
			}
		}
	}
}

// settle asks the other servers for their JWT of an account. Their answers count however late they arrive: this server
// does not ask again.
func (s *System) settle(id string) {
	if subj := fmt.Sprintf(lookupSubject, id); s.Servers() > 1 && s.accounts.Wanted(subj) {
		s.accounts.Request(subj, s.settleInbox(id), nil, nil)
	}
}

// settleInbox is the reply subject for the lookups that settle sends.
func (s *System) settleInbox(id string) string { return "$SYS._INBOX." + s.id + ".settle." + id }

func (s *System) readMissed(text []byte) (missed resolver.Deletion, ok bool) {
	err := json.Unmarshal(text, &missed)
	if err != nil {
		s.Log.Error(fmt.Sprintf("Ignored a deletion of accounts that another server repeats: it cannot be read: %v", err))
	}
	return missed, err == nil
}

// noteMissed queues a deletion that another server repeats, for catchUpAll.
func (s *System) noteMissed(m *local.Msg) {
	missed, ok := s.readMissed(m.Payload)
	if !ok {
		return
	}
	select {
	case s.missed <- missed:
	default: // this is repeated when accounts are next compared
		s.Log.Warn("Too many deletions of accounts at once; some follow later")
	}
}

func (s *System) catchUpAll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case missed := <-s.missed:
			s.catchUp(ctx, missed)
		}
	}
}

// catchUp carries out a deletion that another server repeats. That server may also have missed later changes, so
// accounts stay if any server has newer information.
func (s *System) catchUp(ctx context.Context, missed resolver.Deletion) {
	others := max(1, s.Servers()-1) // there is another server, though this one may not know it yet
	if text, err := json.Marshal(&missed); err == nil && s.Claims.News(missed, s.Account.Name) {
		ctx, cancel := context.WithTimeout(ctx, survivorsWait)
		s.ask(ctx, s.accounts, survivorsSubject, text, packRoom, func(answer []byte) bool {
			if !bytes.HasPrefix(answer, []byte("{")) {
				s.Claims.Merge(string(answer))
				return true
			}
			if known, ok := s.readMissed(answer); ok && len(known.Back) > 0 {
				s.Claims.CatchUp(known, s.Account.Name)
			}
			others--
			return others > 0
		})
		cancel()
	}
	back, o := s.Claims.CatchUp(missed, s.Account.Name)
	s.logOutcome(o)
	if back {
		s.compareClaims()
	}
}

func (s *System) logOutcome(o directory.Outcome) {
	if o.Err != nil {
		s.Log.Error(strings.TrimSpace(fmt.Sprintf("%s - %s: %v", o.Message, o.Account, o.Err)))
		return
	}
	s.Log.Debug(strings.TrimSpace(o.Message + " - " + o.Account))
}

// outcome responds to m, and logs the result.
func (s *System) outcome(m *local.Msg, o directory.Outcome) {
	s.logOutcome(o)
	out := sysapi.ClaimsResponse{Server: s.info()}
	if o.Err != nil {
		out.Error = &sysapi.ClaimsError{Account: o.Account, Code: http.StatusInternalServerError, Description: o.Message + " - " + o.Err.Error()}
	} else {
		out.Data = &sysapi.ClaimsStatus{Account: o.Account, Code: http.StatusOK, Message: o.Message}
	}
	if m.Reply != "" {
		s.reply(m, nil, &out)
	}
}

// LookupAccount asks the other servers for the JWT of an account.
func (s *System) LookupAccount(ctx context.Context, id string) (text string, err error) {
	subj, others := fmt.Sprintf(lookupSubject, id), s.Servers()-1
	if !s.accounts.Wanted(subj) {
		return "", resolver.ErrUnknown
	}
	err = errors.New("no other server has answered in time")
	s.ask(ctx, s.accounts, subj, nil, 64, func(answer []byte) bool {
		if text = string(answer); text != "" {
			err = nil
			return false
		}
		if others--; others <= 0 {
			err = resolver.ErrUnknown
		}
		return others > 0
	})
	return text, err
}

// compareClaims makes the server compare its accounts with those of others soon.
func (s *System) compareClaims() {
	select {
	case s.compare <- struct{}{}:
	default:
	}
}

// compareAll fetches accounts from other servers, regularly and when there is a new server.
func (s *System) compareAll(ctx context.Context) {
	every := time.NewTicker(s.CompareEvery)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
		case <-s.compare:
			if !pause(ctx, compareSoon) {
				return
			}
		}
		s.fetchNewer(ctx)
	}
}

// fetchNewer asks one of the other servers for accounts that this one does not have.
func (s *System) fetchNewer(ctx context.Context) {
	if s.Servers() == 1 || !s.long.Wanted(packSubject) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(packWait, cancel)
	defer silent.Stop()
	sum := s.Claims.Folder().Sum()
	s.ask(ctx, s.long, packSubject, sum[:], packRoom, func(lines []byte) bool {
		silent.Reset(packWait)
		s.Claims.Merge(string(lines))
		return len(lines) > 0
	})
}
