package mqtt

import (
	"context"
	"encoding/json"
	"sync"

	"dunlin/internal/proto/jsapi"
)

// lastSeqQuery asks for the newest message of a stream, once for all clients that have come since the last question.
type lastSeqQuery struct {
	mu      sync.Mutex
	running *lastSeqResult // to the last question
	next    *lastSeqResult // to the one after it
}

type lastSeqResult struct {
	done chan struct{} // closed when the others are set
	seq  uint64
	err  error
}

// get returns what ask says after get was called.
func (n *lastSeqQuery) get(ask func() (uint64, error)) (uint64, error) {
	n.mu.Lock()
	result, before := n.next, n.running
	first := result == nil
	if first {
		result = &lastSeqResult{done: make(chan struct{})}
		n.next = result
	}
	n.mu.Unlock()
	if !first {
		<-result.done
		return result.seq, result.err
	}
	if before != nil {
		<-before.done
	}
	n.mu.Lock()
	n.running, n.next = result, nil // who comes now needs another answer
	n.mu.Unlock()
	result.seq, result.err = ask()
	close(result.done)
	return result.seq, result.err
}

// lastSeq is the sequence of the newest message of a stream.
func (a *accountState) lastSeq(ctx context.Context, stream string) (uint64, error) {
	if seq, ok := a.service.options.Last(a.account.Name, stream); ok {
		return seq, nil
	}
	n := &a.lastMessage
	if stream == retainedStream {
		n = &a.lastRetained
	}
	return n.get(func() (uint64, error) {
		resp, err := a.request(ctx, "$JS.API.STREAM.INFO."+stream, nil, nil)
		if err != nil {
			return 0, err
		}
		var info struct{ State jsapi.StreamState }
		err = json.Unmarshal(resp.body, &info)
		return info.State.LastSeq, err
	})
}
