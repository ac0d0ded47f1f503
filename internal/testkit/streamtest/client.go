package streamtest

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// Patience is how long a test waits for a response or a condition.
const Patience = 10 * time.Second

// Ask publishes a request. The channel receives each response as reply subject, newline, header and payload.
func (s *Server) Ask(subject, body string) <-chan string { return s.AskWithHeader(nil, subject, body) }

// AskWithHeader is Ask for a request that has a header.
func (s *Server) AskWithHeader(header []byte, subject, body string) <-chan string {
	responses := make(chan string, 1000)
	reply := fmt.Sprint("_INBOX.", s.LastID.Add(1))
	s.Client.Subscribe(reply, "", func(m *local.Msg) { responses <- m.Reply + "\n" + string(m.Header) + string(m.Payload) })
	if !s.Client.Request(subject, reply, header, []byte(body)) {
		s.T.Fatal("the client takes no more")
	}
	return responses
}

// Call returns the header and payload of the first response to a request.
func (s *Server) Call(subject, body string) string {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	select {
	case response := <-s.Ask(subject, body):
		_, response, _ = strings.Cut(response, "\n")
		return response
	case <-ctx.Done():
		s.T.Fatalf("no response to %s %s", subject, body)
		return ""
	}
}

// API calls the API and decodes the response, which must not be an error.
func (s *Server) API(subject, body string, into any) {
	s.T.Helper()
	response := s.Call("$JS.API."+subject, body)
	if strings.Contains(response, `"error"`) {
		s.T.Fatalf("%s: %s", subject, response)
	}
	if into != nil {
		if err := json.Unmarshal([]byte(response), into); err != nil {
			s.T.Fatal(err)
		}
	}
}

// Until repeats check until it returns true.
func (s *Server) Until(what string, check func() bool) {
	s.T.Helper()
	if !testkit.Within(Patience, check) {
		s.T.Fatalf("%s: not after %v", what, Patience)
	}
}

// Publish stores a message, and returns the response.
func (s *Server) Publish(subject, header, body string) string {
	s.T.Helper()
	responses, reply := make(chan string, 1), "_INBOX.publish"
	sub := s.Client.Subscribe(reply, "", func(m *local.Msg) { responses <- string(m.Payload) })
	defer sub.Unsubscribe()
	s.Client.Request(subject, reply, []byte("NATS/1.0\r\n"+header+"\r\n\r\n"), []byte(body))
	return <-responses
}

// Pull pulls n messages from the consumer c of S. It returns their reply subjects by payload.
func (s *Server) Pull(n int) map[string]string {
	s.T.Helper()
	replies := map[string]string{}
	for range n {
		reply, text, _ := strings.Cut(<-s.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n")
		if reply == "" {
			s.T.Fatalf("no message comes, but %q", text)
		}
		replies[text[strings.LastIndex(text, "\n")+1:]] = reply
	}
	return replies
}

// StreamInfo calls STREAM.INFO, which must succeed.
func (s *Server) StreamInfo(name string) *jsapi.StreamInfoResponse {
	s.T.Helper()
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(s.Call("$JS.API.STREAM.INFO."+name, "")), &info); err != nil || info.Error != nil {
		s.T.Fatalf("info of %s: %v, %v", name, err, info.Error)
	}
	return &info
}

// AwaitMessages waits until a stream has n messages, and lists them as "sequence subject payload header".
func (s *Server) AwaitMessages(name string, n uint64) (list []string) {
	s.T.Helper()
	var info *jsapi.StreamInfoResponse
	s.Until(fmt.Sprintf("%s has %d messages", name, n), func() bool { info = s.StreamInfo(name); return info.State.Msgs == n })
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq && seq > 0; seq++ {
		var m jsapi.MsgGetResponse
		if response := s.Call("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq)); json.Unmarshal([]byte(response), &m) != nil || m.Error != nil {
			continue
		}
		header := strings.ReplaceAll(strings.TrimSpace(strings.TrimPrefix(string(m.Message.Header), "NATS/1.0\r\n")), "\r\n", "|")
		if at := strings.Index(header, jsapi.HdrStreamSource); at >= 0 {
			header = header[:strings.LastIndexByte(header, ' ')] // without the identity
		}
		list = append(list, strings.TrimSpace(fmt.Sprintf("%d %s %s %s", m.Message.Seq, m.Message.Subject, m.Message.Data, header)))
	}
	return list
}
