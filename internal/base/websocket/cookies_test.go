package websocket_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestCookies: web pages log in with the JWT or token in their cookie.
func TestCookies(t *testing.T) {
	testkit.NothingLeft(t)
	socket := server.WebSocket{Host: "127.0.0.1", Port: -1, NoTLS: true, TokenCookie: "token", JWTCookie: "jwt"}
	in := func(s *testkit.Server, name, value, account string) {
		t.Helper()
		nc, err := nats.Connect(s.WebSocketURL(), nats.WebSocketConnectionHeaders(http.Header{"Cookie": {name + "=" + value}}))
		if err != nil {
			t.Fatalf("with the cookie %s: %v", name, err)
		}
		defer nc.Close()
		if got := accountOf(t, nc); got != account {
			t.Errorf("with the cookie %s: in account %s, want %s", name, got, account)
		}
		if nc, err := nats.Connect(s.WebSocketURL(), nats.WebSocketConnectionHeaders(http.Header{"Cookie": {name + "=x"}})); err == nil {
			nc.Close()
			t.Errorf("a wrong cookie %s lets in", name)
		}
	}

	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.WebSocket = socket
	in(testkit.Start(t, o), "jwt", a.User("page", func(c *jwt.UserClaims) { c.BearerToken = true }).JWT, a.ID)

	i := testkit.NewIssuer(t)
	o = &server.Options{Accounts: []*server.Account{{Name: "BLUE"}}, WebSocket: socket}
	o.Auth.OIDC = []*server.OIDC{{Issuer: i.URL, Audience: "nats", Account: "BLUE"}}
	s := testkit.Start(t, o)
	token := i.Token(map[string]any{"sub": "ann"})
	in(s, "jwt", token, "BLUE")
	in(s, "token", token, "BLUE")
	if n := s.Log.Count("has no effect"); n != 0 {
		t.Error("the log says that a cookie has no effect")
	}
}

// accountOf returns the account that nc belongs to, according to the server.
func accountOf(t *testing.T, nc *nats.Conn) string {
	t.Helper()
	var info struct {
		Data struct {
			Account string `json:"account"`
		} `json:"data"`
	}
	m, err := nc.Request("$SYS.REQ.USER.INFO", nil, testkit.Patience)
	if err == nil {
		err = json.Unmarshal(m.Data, &info)
	}
	if err != nil {
		t.Fatal(err)
	}
	return info.Data.Account
}
