package streamtest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// Request sends a request to all servers, as routes would, and repeats it until one responds.
func (c *Cluster) Request(subject, body string) (response string, by consensus.Node) {
	return c.RequestWithHeader(nil, subject, body)
}

// RequestWithHeader is Request with a header.
func (c *Cluster) RequestWithHeader(header []byte, subject, body string) (response string, by consensus.Node) {
	type answered struct {
		text string
		by   consensus.Node
	}
	responses := make(chan answered, 100)
	for try := range 60 {
		if try == 40 && c.needsOldReplicas() {
			c.Heal()
		}
		for self, s := range c.All() {
			reply := fmt.Sprint("reply.", s.LastID.Add(1))
			s.Client.Subscribe(reply, "", func(m *local.Msg) { responses <- answered{string(m.Header) + string(m.Payload), self} })
			if !s.Client.Request(subject, reply, header, []byte(body)) {
				c.T.Fatal("the client takes no more")
			}
		}
		late := time.After(time.Duration(try+1) * 100 * time.Millisecond)
		for waits := true; waits; {
			select {
			case a := <-responses:
				if !strings.Contains(a.text, `"err_code":10008`) { // "temporarily unavailable": the leader is changing
					return a.text, a.by
				}
			case <-late:
				waits = false
			}
		}
	}
	c.T.Fatalf("no server answers %s; cut %v, loss %d, delay %s", subject, c.Cut, c.Loss, c.Delay)
	return "", 0
}

// needsOldReplicas reports whether the replicas of S are being changed, which needs a majority of the old ones too. If
// the only old one is isolated, S has no leader until the network recovers, although a majority of servers is connected.
func (c *Cluster) needsOldReplicas() bool {
	for _, s := range c.All() {
		if p := s.Engine.Partition("A", "S"); p != nil && p.Log() != nil && len(p.Log().Status().Members.Outgoing) > 0 {
			return true
		}
	}
	return false
}

// API calls the API through all servers, and decodes the response.
func (c *Cluster) API(subject, body string, into any) (by consensus.Node) {
	c.T.Helper()
	response, by := c.Request("$JS.API."+subject, body)
	if err := json.Unmarshal([]byte(response), into); err != nil || strings.Contains(response, `"error"`) {
		c.T.Fatalf("%s: %s %v", subject, response, err)
	}
	return by
}

// Expect sends a request and checks that the response contains a text.
func (c *Cluster) Expect(subject, body, want string) (response string, by consensus.Node) {
	c.T.Helper()
	if response, by = c.Request(subject, body); !strings.Contains(response, want) {
		c.T.Fatalf("%s: %.300s", subject, response)
	}
	return response, by
}

// ExpectError calls the API, and checks that the response contains want. Unlike Expect, it lets the test go on.
func (c *Cluster) ExpectError(subject, body, want string) {
	c.T.Helper()
	if response, _ := c.Request("$JS.API."+subject, body); !strings.Contains(response, want) {
		c.T.Errorf("%s %s: %s, want %s", subject, body, response, want)
	}
}

// Until repeats a request until the response contains a text.
func (c *Cluster) Until(subject, body, want string) {
	c.T.Helper()
	response := ""
	for range 100 {
		if response, _ = c.Request(subject, body); strings.Contains(response, want) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.T.Fatalf("%s never has %s: %s", subject, want, response)
}

// SystemRequest calls the API of all servers from the system account, and returns the first response.
func (c *Cluster) SystemRequest(subject, body string) (response string) {
	c.T.Helper()
	return c.SystemRequestUntil(subject, body, func(string) bool { return true })
}

// SystemRequestUntil is like SystemRequest, but returns the first response for which wanted is true.
func (c *Cluster) SystemRequestUntil(subject, body string, wanted func(response string) bool) (response string) {
	c.T.Helper()
	responses := make(chan string, 100)
	for _, s := range c.All() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := s.Engine.Enable(acc, nil); err != nil {
			c.T.Fatal(err)
		}
		client := local.New(acc, s.Tasks, "", 1)
		defer client.Close()
		defer func() { _ = s.Engine.Enable(account.New("SYS"), &Unlimited) }()
		client.Subscribe("reply", "", func(m *local.Msg) { responses <- string(m.Payload) })
		client.Request("$JS.API."+subject, "reply", nil, []byte(body))
	}
	for late := time.After(10 * time.Second); ; {
		select {
		case response = <-responses:
			if wanted(response) {
				return response
			}
		case <-late:
			c.T.Fatalf("no server answers %s as expected; last response: %q", subject, response)
		}
	}
}

// Create creates a stream. Its name must be the first field of config.
func (c *Cluster) Create(config string) {
	c.T.Helper()
	name, _, _ := strings.Cut(strings.TrimPrefix(config, `{"name":"`), `"`)
	c.API("STREAM.CREATE."+name, config, new(jsapi.StreamCreateResponse))
}

// ClusterInfo returns the ClusterInfo from a stream's leader. Until all servers know a new leader, others may respond for
// it.
func (c *Cluster) ClusterInfo(stream string) *jsapi.ClusterInfo {
	c.T.Helper()
	for range 10 {
		var info jsapi.StreamInfoResponse
		if by := c.API("STREAM.INFO."+stream, "", &info); info.Cluster.Leader == fmt.Sprint("S", by) {
			return info.Cluster
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.T.Fatalf("the leader of %s does not answer for it", stream)
	return nil
}

// AwaitReplicas waits until a stream is on the wanted servers, and checks that it has msgs messages meanwhile.
func (c *Cluster) AwaitReplicas(stream string, msgs uint64, want ...string) {
	c.T.Helper()
	var names []string
	for range 100 {
		var info jsapi.StreamInfoResponse
		c.API("STREAM.INFO."+stream, "", &info)
		names = []string{info.Cluster.Leader}
		for _, p := range info.Cluster.Replicas {
			names = append(names, p.Name)
		}
		slices.Sort(names)
		if info.State.Msgs != msgs {
			c.T.Fatalf("%s has %d messages of %d", stream, info.State.Msgs, msgs)
		}
		if slices.Equal(names, want) && info.Cluster.Desired == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.T.Fatalf("%s is on %v, not on %v", stream, names, want)
}

// Messages returns the payloads of S, and the server that leads it.
func (c *Cluster) Messages() (list []string, by consensus.Node) {
	c.T.Helper()
	response, by := c.Request("$JS.API.STREAM.INFO.S", "")
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(response), &info); err != nil {
		c.T.Fatal(err)
	}
	for seq := range info.State.LastSeq {
		response, _ := c.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
		var got jsapi.MsgGetResponse
		if err := json.Unmarshal([]byte(response), &got); err != nil || got.Message == nil {
			c.T.Fatal(response, err)
		}
		list = append(list, string(got.Message.Data))
	}
	return list, by
}
