package mqttstore

import (
	"context"
	"fmt"
	"sync"

	"dunlin/internal/proto/jsapi"
)

// lastSeqQuery asks for a stream's newest sequence. Callers that arrive during one request share the next.
type lastSeqQuery struct {
	mu            sync.Mutex
	running, next *lastSeqResult
}

type lastSeqResult struct {
	done chan struct{} // closed when seq and err are set
	seq  uint64
	err  error
}

// get returns the result of a call of ask that started after get was called.
func (q *lastSeqQuery) get(ask func() (uint64, error)) (uint64, error) {
	q.mu.Lock()
	if shared := q.next; shared != nil {
		q.mu.Unlock()
		<-shared.done
		return shared.seq, shared.err
	}
	result, previous := &lastSeqResult{done: make(chan struct{})}, q.running
	q.next = result
	q.mu.Unlock()
	if previous != nil {
		<-previous.done
	}
	q.mu.Lock()
	q.running, q.next = result, nil // later callers need a newer result
	q.mu.Unlock()
	result.seq, result.err = ask()
	close(result.done)
	return result.seq, result.err
}

// LastSeq returns the newest sequence of the log or of the stream of retained messages.
func (s *Store) LastSeq(ctx context.Context, stream string) (uint64, error) {
	if seq, ok := s.LocalLastSeq(stream); ok {
		return seq, nil
	}
	q := &s.lastMessage
	if stream == RetainedStream {
		q = &s.lastRetained
	}
	return q.get(func() (uint64, error) {
		var info struct {
			Error *jsapi.Error
			State jsapi.StreamState
		}
		err := s.CallAPI(ctx, "STREAM.INFO."+stream, nil, &info)
		if err == nil && info.Error != nil {
			return 0, fmt.Errorf("stream %s: %w", stream, info.Error)
		}
		return info.State.LastSeq, err
	})
}

// LocalLastSeq is LastSeq without a request. ok is false if only another server knows.
func (s *Store) LocalLastSeq(stream string) (seq uint64, ok bool) {
	if s.options.Last == nil {
		return 0, false
	}
	return s.options.Last(s.account.Name, stream)
}
