package callout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/claims"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/local"
)

// Host is the server.
type Host interface {
	// CalloutServer describes the server to services.
	CalloutServer() jwt.ServerID
	// Account by name, nil if there is none.
	Account(name string) *account.Account
}

// Keys identify the server.
type Keys struct {
	Server nkeys.KeyPair // signs requests
	Curve  nkeys.KeyPair // opens encrypted answers
	XKey   string        // its public half
}

// Asker implements authn.Service.
type Asker struct {
	keys  Keys
	host  Host
	group *task.Group

	asked, took atomic.Int64 // requests, and ns until they were answered or given up

	mu      sync.Mutex
	clients map[*account.Account]*asking
}

// Totals are the number of requests, and how long clients have waited for them in total.
func (a *Asker) Totals() (asked int64, waited time.Duration) {
	return a.asked.Load(), time.Duration(a.took.Load())
}

var _ authn.Service = (*Asker)(nil)

// New makes an Asker.
func New(keys Keys, host Host, group *task.Group) (a *Asker, err error) {
	a = &Asker{keys: keys, host: host, group: group, clients: make(map[*account.Account]*asking)}
	a.keys.Server, err = newSigner(keys.Server)
	return a, err
}

// asking is the server's client in an account with a service.
type asking struct {
	client *local.Client
	inbox  string // including the dot at the end

	mu      sync.Mutex
	last    uint64
	waiting map[string]chan []byte
}

// in returns the client in an account. When it returns, answers from other servers can reach it.
func (a *Asker) in(acc *account.Account) *asking {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.clients[acc]; c != nil {
		return c
	}
	c := &asking{client: local.New(acc, a.group, "", rand.Uint64()), waiting: make(map[string]chan []byte)}
	c.inbox = fmt.Sprintf("%s%016x.", authn.CalloutInbox, rand.Uint64())
	c.client.Subscribe(c.inbox+"*", "", func(m *local.Msg) {
		c.mu.Lock()
		to := c.waiting[m.Subject]
		c.mu.Unlock()
		if to != nil {
			select {
			case to <- bytes.Clone(m.Payload):
			default: // only the first answer counts
			}
		}
	})
	a.clients[acc] = c
	return c
}

// Close ends all requests.
func (a *Asker) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.clients {
		c.client.Close()
	}
	clear(a.clients)
}

// Exists implements authn.Service.
func (a *Asker) Exists(name string) bool { return a.host.Account(name) != nil }

// errNoService is the reason for refusing a login without sending a request.
var errNoService = fmt.Errorf("nobody subscribes to %s in the account of the service; %w", authn.CalloutSubject, authn.ErrLater)

// Ask implements authn.Service.
func (a *Asker) Ask(ctx context.Context, q *authn.Question) (*claims.User, string, error) {
	acc := a.host.Account(q.Account)
	if acc == nil {
		return nil, "", fmt.Errorf("the account of the service, %q, does not exist", q.Account)
	}
	c := a.in(acc)
	if !c.client.Wanted(authn.CalloutSubject) {
		return nil, "", errNoService
	}
	id, err := newUser()
	if err != nil {
		return nil, "", err
	}
	header, request, err := a.request(ctx, q, id)
	if err != nil {
		return nil, "", err
	}
	began := time.Now()
	answer, err := c.ask(ctx, header, request)
	took := time.Since(began).Round(10 * time.Microsecond)
	a.asked.Add(1)
	a.took.Add(int64(took))
	if err != nil {
		return nil, "", fmt.Errorf("the service has not answered within %s; %w", took, authn.ErrLater)
	}
	u, text, err := a.read(q, id, answer)
	if err != nil {
		return nil, "", fmt.Errorf("%w (the answer took %s)", err, took)
	}
	return u, text, nil
}

// ask publishes the request and waits for the first answer.
func (c *asking) ask(ctx context.Context, header, request []byte) ([]byte, error) {
	answers := make(chan []byte, 1)
	c.mu.Lock()
	c.last++
	reply := fmt.Sprintf("%s%x", c.inbox, c.last)
	c.waiting[reply] = answers
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.waiting, reply)
		c.mu.Unlock()
	}()
	if !c.client.Request(authn.CalloutSubject, reply, header, request) {
		return nil, errors.New("too many requests wait")
	}
	select {
	case answer := <-answers:
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// read checks that the answer is for this request, and returns the user in it.
func (a *Asker) read(q *authn.Question, id string, answer []byte) (*claims.User, string, error) {
	if len(answer) == 0 {
		return nil, "", errors.New("the service refuses the client without a reason")
	}
	encrypted := false
	if q.XKey != "" && !bytes.HasPrefix(answer, []byte("eyJ")) {
		var err error
		if answer, err = a.keys.Curve.Open(answer, q.XKey); err != nil {
			return nil, "", errors.New("the answer of the service cannot be decrypted")
		}
		encrypted = true
	}
	r, err := jwt.DecodeAuthorizationResponseClaims(string(answer))
	if err != nil {
		return nil, "", fmt.Errorf("the answer of the service is not valid: %w", err)
	}
	checks := jwt.CreateValidationResults()
	r.Validate(checks)
	server := a.host.CalloutServer().ID
	switch {
	case len(checks.Issues) > 0:
		return nil, "", errors.New("the answer of the service is not valid: " + checks.Issues[0].Description)
	case r.Subject != id:
		return nil, "", errors.New("the answer of the service is for another request")
	case r.Audience != server:
		return nil, "", errors.New("the answer of the service is for another server")
	case !encrypted && !q.Trusts(r.Issuer, r.IssuerAccount):
		return nil, "", errors.New("the answer of the service is signed with an unknown key")
	case r.Error != "":
		return nil, "", fmt.Errorf("the service refuses the client: %s", oneLine(r.Error))
	}
	u, err := claims.ReadAnswer(r.Jwt)
	if err == nil && u.Subject != id {
		err = errors.New("the user in the answer is not the one in the request")
	}
	return u, r.Jwt, err
}

// reasonMax limits how much a service can add to a log line.
const reasonMax = 256

func oneLine(text string) string {
	if len(text) > reasonMax {
		text = text[:reasonMax] + "..."
	}
	return strings.Join(strings.Fields(text), " ")
}
