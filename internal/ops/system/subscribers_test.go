package system

import (
	"context"
	"testing"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// startingHost is as much of a server as New needs.
type startingHost struct{ Host }

func (startingHost) ServerInfo() sysapi.ServerInfo                { return sysapi.ServerInfo{ID: "N1"} }
func (startingHost) Trace(string, string, string, int, *wire.Msg) {}

// TestAskBeforeStart: routes start before the system account, so a peer can cause the lookup of an account that early.
func TestAskBeforeStart(t *testing.T) {
	group := task.NewGroup("test")
	defer group.Close()
	s := New(Config{Account: account.New("$SYS"), Host: startingHost{}, Group: group})
	s.accounts.Subscribe("question", "", func(m *local.Msg) { s.long.Publish(m.Reply, "", nil, []byte("answer")) })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var got string
	s.ask(ctx, s.claims, "question", nil, 1, func(answer []byte) bool {
		got = string(answer)
		return false
	})
	if got != "answer" {
		t.Errorf("got %q", got)
	}
}
