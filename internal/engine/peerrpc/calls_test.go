package peerrpc

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
)

// newNetwork returns server 1, whose frames go to a channel. Server 9 cannot be reached.
func newNetwork(t *testing.T) (*Network, chan string) {
	tasks, sent := task.NewGroup("test"), make(chan string, 10)
	t.Cleanup(tasks.Close)
	send := func(to consensus.Node, frame []byte) bool {
		if to != 9 {
			sent <- string(frame)
		}
		return to != 9
	}
	return New(Options{Members: &Members{Send: send}, Self: 1, Tasks: tasks, Log: slog.New(slog.DiscardHandler)}), sent
}

type sum struct {
	Sum int `json:"sum,omitempty"`
}

// TestServe: requests and responses are single JSON objects, as all versions expect.
func TestServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sent := newNetwork(t)
		Serve(n, "add", func(from consensus.Node, q *struct{ Add int }) sum { return sum{q.Add + int(from)} })
		for request, want := range map[string]string{
			`{"ticket":18446744073709551615,"from":2,"account":"","add":3}`: `{"ticket":18446744073709551615,"from":1,"sum":5}`,
			`{"ticket":7,"from":2,"add":-2}`:                                `{"ticket":7,"from":1}`,
			`{"ticket":7,"from":2,"later":true}`:                            `{"ticket":7,"from":1}`,
		} {
			if err := n.Receive([]byte("\x0a" + request)); err != nil {
				t.Fatal(err)
			}
			if got := <-sent; got != "\x0b"+want {
				t.Errorf("%s: got %q, want %s", request, got, want)
			}
		}
		for _, invalid := range []string{"", "\x63", "\x0a{", "\x0a" + `{"add":"x"}`, "\x0b[]"} {
			if n.Receive([]byte(invalid)) == nil {
				t.Errorf("%q was accepted", invalid)
			}
		}
	})
}

// TestAsk: it waits for the servers that it could reach, and ignores responses to other requests.
func TestAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sent := newNetwork(t)
		go func() {
			<-sent
			ticket := regexp.MustCompile(`^\x0a\{"ticket":(\d+),"from":1,"sum":4\}$`).FindStringSubmatch(<-sent)[1]
			for _, r := range []string{`1,"from":2,"sum":100}`, ticket + `,"from":2,"sum":10}`, ticket + `,"from":3}`} {
				if err := n.Receive([]byte("\x0b" + `{"ticket":` + r)); err != nil {
					t.Error(err)
				}
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var got []int
		Ask(ctx, n, []consensus.Node{2, 3, 9}, sum{4}, func(from consensus.Node, r *sum) bool {
			got = append(got, int(from), r.Sum)
			return false
		})
		if !slices.Equal(got, []int{2, 10, 3, 0}) || ctx.Err() != nil {
			t.Errorf("got %v, %v", got, ctx.Err())
		}
	})
}
