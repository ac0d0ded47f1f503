package top_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/remote"
	"dunlin/internal/ops/top"
	"dunlin/internal/testkit"
	"dunlin/server"
)

func TestTop(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, ServerName: "alone"})
	testkit.Join(t, s.Address(), `"name":"pump \u001b[2J 7"`)
	monitor := remote.NewMonitor(&url.URL{Scheme: "http", Host: s.MonitorAddr().String()}, nil, testkit.Patience)
	text, err := testkit.Output(t, func(out *os.File) error {
		return top.Run(t.Context(), monitor, &top.Options{Sort: "bytes", Limit: 20, Every: 100 * time.Millisecond}, out)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 server, all healthy, at ", "\nalone ", "\npump ?[2J 7  alone "} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

// TestResponsesAreNotMixed: servers and connections come in another order in each response, and some lack fields.
func TestResponsesAreNotMixed(t *testing.T) {
	responses := map[string]string{
		"":           `{"servers":[{"id":"A","name":"a","varz":{"connections":2}},{"id":"B","name":"b","varz":{"connections":0}}]}`,
		"bytes_from": `{"servers":[{"id":"B","name":"b"},{"id":"A","name":"a","connz":{"connections":[{"cid":1,"name":"pump"},{"cid":2}]}}]}`,
		"bytes_to":   `{"servers":[{"id":"B","name":"b"},{"id":"A","name":"a","connz":{"connections":[{"cid":2},{"cid":1,"name":"pump"}]}}]}`,
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, responses[r.FormValue("sort")]) }))
	defer s.Close()
	monitor := remote.NewMonitor(&url.URL{Scheme: "http", Host: s.Listener.Addr().String()}, nil, testkit.Patience)
	text, err := testkit.Output(t, func(out *os.File) error {
		return top.Run(t.Context(), monitor, &top.Options{Sort: "bytes", Limit: 20, JSON: true}, out)
	})
	var v top.View
	if err != nil || json.Unmarshal([]byte(text), &v) != nil || len(v.Servers) != 2 || len(v.Connections) != 2 {
		t.Fatalf("%v: %s", err, text)
	}
	if v.Servers[0].Connections != 2 || v.Connections[0].Name != "pump" || v.Connections[1].Name != "" {
		t.Errorf("want 2 connections on server a, of which the second has no name:\n%s", text)
	}
}
