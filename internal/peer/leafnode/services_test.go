package leafnode_test

import (
	"slices"
	"strings"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// serves is like shares, but APP imports the service news.> from NEWS.
func serves(o *server.Options) {
	shares(o, &config.Import{Service: true, Account: "NEWS", Subject: "news.>"})
	o.Accounts[0].Exports = []*config.Export{{Service: true, Subject: "news.>"}}
}

// TestImportedServiceIsAskedOnce: every server at the edge gets a hub's request for a service that it imports. None of
// them may pass it back to that hub, or on to the others.
func TestImportedServiceIsAskedOnce(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { shares(o) })
	edge := topo.StartCluster(t, 2, func(_ int, o *server.Options) { serves(o); joinAccounts(o, h, "APP", "NEWS") })
	from, onHub := testkit.JoinAs(t, h, "APP"), testkit.JoinAs(t, h, "NEWS")
	onHub.Send("SUB news.a 1\r\nSUB mark 2\r\n")
	var services, markers []*testkit.Client
	for _, s := range edge {
		service, marker := testkit.JoinAs(t, s, "NEWS"), testkit.JoinAs(t, s, "NEWS")
		service.Send("SUB news.a 1\r\nSUB news.a group 2\r\nSUB news.%s 3\r\n", s.Name())
		from.Reached(service, "news."+s.Name())
		marker.Reached(onHub, "mark")
		services, markers = append(services, service), append(markers, marker)
	}
	markers[0].Reached(services[1], "news."+edge[1].Name())
	markers[1].Reached(services[0], "news."+edge[0].Name())

	from.Send("PUB news.a 1\r\nx\r\n")
	for i, service := range services {
		from.Send("PUB news.%s 3\r\nend\r\n", edge[i].Name())
		if got := requests(service); !slices.Equal(got, []string{"1", "2"}) {
			t.Errorf("on %s, the request reached the subscriptions %q", edge[i].Name(), got)
		}
	}
	for _, marker := range markers {
		marker.Send("PUB mark 3\r\nend\r\n")
		if got := requests(onHub); len(got) > 0 {
			t.Error("the request came back to the hub")
		}
	}
}

// requests returns the ids of the subscriptions that get news.a, until a message says "end".
func requests(c *testkit.Client) (ids []string) {
	for line := c.Line(); line != "end"; line = c.Line() {
		if fields := strings.Fields(line); len(fields) > 2 && fields[1] == "news.a" {
			ids = append(ids, fields[2])
		}
	}
	slices.Sort(ids)
	return ids
}

// TestImportedServiceOnAnotherHub: a leaf node can join two hubs by an import.
func TestImportedServiceOnAnotherHub(t *testing.T) {
	plain := func(o *server.Options) { shares(o) }
	first, second := topo.StartHub(t, "H1", plain), topo.StartHub(t, "H2", plain)
	topo.StartLeaf(t, "L", func(o *server.Options) {
		serves(o)
		joinAccounts(o, first, "APP")
		app := o.LeafNodes.Remotes
		joinAccounts(o, second, "NEWS")
		o.LeafNodes.Remotes = append(app, o.LeafNodes.Remotes...)
	}, first, second)
	from, service := testkit.JoinAs(t, first, "APP"), testkit.JoinAs(t, second, "NEWS")
	service.Send("SUB news.a 1\r\n")
	from.Reached(service, "news.a")
	from.Send("SUB inbox 1\r\nPUB news.a inbox 0\r\n\r\n")
	service.Send("PUB %s 3\r\nend\r\n", strings.Fields(service.Line())[3])
	if line := from.Line(); line != "MSG inbox 1 3" {
		t.Errorf("the answer is %q", line)
	}
}

// TestRequestIsNotImportedBack: a leaf node does not get its own request, although its account also imports the
// service's subject as a stream.
func TestRequestIsNotImportedBack(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) {
		shares(o, news(""), &config.Import{Service: true, Account: "NEWS", Subject: "news.a"})
		o.Accounts[0].Exports = append(o.Accounts[0].Exports, &config.Export{Service: true, Subject: "news.a"})
	})
	service, requester := testkit.JoinAs(t, h, "NEWS"), testkit.JoinAs(t, appLeaf(t, "L", h, "APP"), "APP")
	service.Send("SUB news.a 1\r\n")
	requester.Reached(service, "news.a")
	imported(service, requester, "", "SUB news.a 1\r\n")

	requester.Send("PUB news.a 3\r\nend\r\n")
	requests(service)
	requests(requester) // its own server delivers one copy
	service.Send("PUB news.mark 4\r\nlast\r\n")
	if line := requester.Line(); line != "MSG news.mark mark 4" {
		t.Errorf("the leaf node got %q", line)
	}
}

// TestAnswerFromHubSpreads: unlike a request, a hub's answer reaches only one server at the edge, which has to pass it on.
func TestAnswerFromHubSpreads(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { shares(o) })
	edge := topo.StartCluster(t, 2, func(_ int, o *server.Options) { serves(o); joinAccounts(o, h, "NEWS") })
	from, inbox, service := testkit.JoinAs(t, edge[0], "APP"), testkit.JoinAs(t, edge[1], "APP"), testkit.JoinAs(t, h, "NEWS")
	service.Send("SUB news.a 1\r\n")
	inbox.Send("SUB inbox 1\r\n")
	from.Reached(service, "news.a")
	from.Reached(inbox, "inbox")
	from.Send("PUB news.a inbox 0\r\n\r\n")
	service.Send("PUB %s 3\r\nend\r\n", strings.Fields(service.Line())[3])
	inbox.Want("MSG inbox 1 3", "end")
}
