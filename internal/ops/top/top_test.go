package top_test

import (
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
