package leafnode_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
)

// forgeries are header lines by which a client claims to be somebody else.
var forgeries = []string{
	`Nats-Request-Info: {"acc":"ADMIN","svc":"ADMIN","user":"root"}`,
	`NATS-REQUEST-info : {"ACC":"ADMIN","user":"root"}`,
	"Nats-Request-Info: {\"user\":\"root\"}\r\nNats-Request-Info: {\"acc\":\"ADMIN\"}",
}

// requesterOf sends a request with a line in its header, and returns what the service is told about the requester.
func requesterOf(t *testing.T, from, service *testkit.Client, subj, line string) (who sysapi.ClientInfo) {
	t.Helper()
	header := "NATS/1.0\r\n" + line + "\r\n\r\n"
	from.Send("HPUB %s inbox %d %d\r\n%s?\r\n", subj, len(header), len(header)+1, header)
	found := 0
	for got := service.Line(); got != "?"; got = service.Line() {
		if strings.Contains(got, "ADMIN") {
			t.Errorf("%s: the service got %s", subj, got)
		}
		if info, ok := strings.CutPrefix(got, "Nats-Request-Info: "); ok {
			if found++; json.Unmarshal([]byte(info), &who) != nil {
				t.Errorf("%s: the service got %s", subj, got)
			}
		}
	}
	if found != 1 {
		t.Errorf("%s: the service got %d descriptions of the requester", subj, found)
	}
	return who
}

// TestLeafSpeaksForItsAccount: services see the account of the connection, whatever a client on the other side claims.
func TestLeafSpeaksForItsAccount(t *testing.T) {
	hub := testkit.StartFromConfig(t, "H", `leafnodes { listen: "127.0.0.1:-1" }
		accounts {
			SVC { users: [{user: svc, password: svc}], exports: [{service: "who.*"}] }
			APP { users: [{user: app, password: app}, {user: edge, password: edge}]
				imports: [{service: {account: SVC, subject: who.brief}}, {service: {account: SVC, subject: who.full}, share: true}] }
		}`)
	edge := testkit.StartFromConfig(t, "L", fmt.Sprintf(`leafnodes { remotes: [{url: "nats://edge:edge@%s"}] }`, hub.LeafNodeAddr()))
	exported, up, down := subscriber(t, hub, "svc", "who.*"), subscriber(t, hub, "app", "up"), subscriber(t, edge, "", "down")
	down.Reached(exported, "who.brief")
	down.Reached(exported, "who.full")
	down.Reached(up, "up")
	up.Reached(down, "down")
	if who := requesterOf(t, down, exported, "who.brief", "A: b"); who.Account != "APP" {
		t.Errorf("without a claim: %+v", who)
	}
	for _, line := range forgeries {
		if who := requesterOf(t, down, exported, "who.brief", line); who.Account != "APP" || who.User != "" {
			t.Errorf("through an import: %+v", who)
		}
		if who := requesterOf(t, down, exported, "who.full", line); who.Account != "APP" || who.User != "edge" || who.Kind != "Leafnode" || who.Server != "L" {
			t.Errorf("through an import that shares details: %+v", who)
		}
		if who := requesterOf(t, down, up, "up", line); who.Account != "APP" || who.User != "" {
			t.Errorf("within the account: %+v", who)
		}
		if who := requesterOf(t, up, down, "down", line); who.Account != "$G" || who.User != "root" {
			t.Errorf("from the hub, whose details are kept: %+v", who)
		}
	}
}

// TestSystemLeafSpeaksForOthers: nats-server sends API requests of any account through the system account.
func TestSystemLeafSpeaksForOthers(t *testing.T) {
	hub := testkit.StartFromConfig(t, "H", `leafnodes { listen: "127.0.0.1:-1" }
		system_account: SYS, accounts { SYS { users: [{user: sys, password: sys}, {user: edge, password: edge}] } }`)
	service := subscriber(t, hub, "sys", "ask")
	const header = "NATS/1.0\r\nNats-Request-Info: {\"acc\":\"APP\"}\r\n\r\n"
	rawLeaf(t, hub).Send("HMSG ask inbox %d %[1]d\r\n%s\r\n", len(header), header)
	service.Want(fmt.Sprintf("HMSG ask 1 inbox %d %[1]d", len(header)), "NATS/1.0", `Nats-Request-Info: {"acc":"APP"}`)
}
