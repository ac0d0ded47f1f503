package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
)

// pair consists of two servers with an unreliable connection.
type pair struct {
	tasks  *task.Group
	ends   [2]*Transfers
	mu     sync.Mutex
	random *rand.Rand
	loss   int // percentage of lost frames
	delay  time.Duration
	cut    bool
	frames int

	// A steady connection has a fixed latency, and sends pieces one after the other.
	latency, perPiece time.Duration
	busyUntil         time.Time
	longestWait       time.Duration // of a piece, for the ones before it
	pieces            int
}

func newPair(accept func(ctx context.Context, from uint64, r io.ReadCloser) error) *pair {
	p := &pair{tasks: task.NewGroup("test"), random: rand.New(rand.NewPCG(1, 2))}
	for i := range p.ends {
		p.ends[i] = New(Options{Self: uint64(i), Kind: 9, Accept: accept, Tasks: p.tasks, Send: p.send})
	}
	return p
}

func (p *pair) send(to uint64, frame []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.frames++
	if p.cut || p.random.IntN(100) < p.loss {
		return p.random.IntN(2) == 0
	}
	delay := time.Duration(0)
	if p.delay > 0 {
		delay = time.Duration(p.random.Int64N(int64(p.delay)))
	}
	if delay += p.latency; frame[1] == kindPiece && p.perPiece > 0 {
		wait := max(time.Until(p.busyUntil), 0)
		p.busyUntil, p.longestWait = time.Now().Add(wait+p.perPiece), max(p.longestWait, wait)
		delay += wait + p.perPiece
		p.pieces++
	}
	return p.tasks.Go("frame", func(context.Context) {
		time.Sleep(delay)
		frame = bytes.Clone(frame) // a connection reuses the memory for the next one
		defer clear(frame)
		if err := p.ends[to].Receive(frame); err != nil {
			panic(err)
		}
	})
}

func TestTransferOverABadConnection(t *testing.T) {
	for _, loss := range []int{0, 30} {
		for _, size := range []int{0, 1, pieceSize - 1, pieceSize, pieceSize + 1, 30 * pieceSize} {
			synctest.Test(t, func(t *testing.T) {
				want := make([]byte, size)
				for i := range want {
					want[i] = byte(i * i >> 8)
				}
				var got []byte
				p := newPair(func(_ context.Context, from uint64, r io.ReadCloser) (err error) {
					if from != 0 {
						t.Errorf("it comes from server %d", from)
					}
					got, err = io.ReadAll(r)
					time.Sleep(time.Minute) // until it is on disk
					return err
				})
				p.loss, p.delay = loss, 50*time.Millisecond
				err := p.ends[0].Copy(t.Context(), 1, WindowMax, func(w io.Writer) error {
					for rest := want; len(rest) > 0; {
						n := min(len(rest), 100_000)
						if _, err := w.Write(rest[:n]); err != nil {
							return err
						}
						rest = rest[n:]
					}
					return nil
				})
				if err != nil || !bytes.Equal(got, want) {
					t.Errorf("%d of %d bytes: %v", len(got), len(want), err)
				}
				p.tasks.Close()
			})
		}
	}
}

// TestTransferWaitsForItsReader: data that the receiver does not read stays with the sender.
func TestTransferWaitsForItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		goOn := make(chan struct{})
		p := newPair(func(_ context.Context, _ uint64, r io.ReadCloser) error {
			<-goOn
			_, err := io.Copy(io.Discard, r)
			return err
		})
		wrote := 0
		done := make(chan error, 1)
		p.tasks.Go("sender", func(ctx context.Context) {
			done <- p.ends[0].Copy(ctx, 1, 0, func(w io.Writer) error {
				for range 100 {
					n, err := w.Write(make([]byte, pieceSize))
					if wrote += n; err != nil {
						return err
					}
				}
				return nil
			})
		})
		time.Sleep(5 * time.Minute)
		if most := (window + 1) * pieceSize; wrote != most {
			t.Errorf("%d bytes were written, and %d fit into the window", wrote, most)
		}
		close(goOn)
		if err := <-done; err != nil || wrote != 100*pieceSize {
			t.Errorf("%d bytes were written: %v", wrote, err)
		}
		p.tasks.Close()
	})
}

func TestTransferEnds(t *testing.T) {
	failed := errors.New("no space left")
	send := func(p *pair, then func()) error {
		return p.ends[0].Copy(context.Background(), 1, 0, func(w io.Writer) error {
			for n := range 100 {
				if n == 50 {
					then()
				}
				if _, err := w.Write(make([]byte, pieceSize)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	synctest.Test(t, func(t *testing.T) {
		result := make(chan error, 1)
		read := func(_ context.Context, _ uint64, r io.ReadCloser) error {
			_, err := io.Copy(io.Discard, r)
			result <- err
			return err
		}
		p := newPair(read)
		began := time.Now()
		err := send(p, func() { p.mu.Lock(); p.cut = true; p.mu.Unlock() })
		if got := <-result; !errors.Is(err, errSilent) || !errors.Is(got, errSilent) || time.Since(began) > 3*patience {
			t.Errorf("the connection is cut: %v, %v after %s", err, got, time.Since(began))
		}
		p.tasks.Close()

		p = newPair(func(_ context.Context, _ uint64, r io.ReadCloser) error {
			_, err := io.CopyN(io.Discard, r, 10*pieceSize)
			return errors.Join(err, failed)
		})
		if err := send(p, func() {}); !errors.Is(err, errGivenUp) {
			t.Errorf("the receiver fails: %v", err)
		}
		p.tasks.Close()
	})
}

// TestWindowFitsTheConnection sends over connections with a round trip of 100 ms, on the simulated clock.
func TestWindowFitsTheConnection(t *testing.T) {
	const pieces = 600
	for _, c := range []struct {
		name     string
		widest   int
		perPiece time.Duration
		from, to float64 // MB/s
	}{
		{"fast", WindowMax, time.Millisecond, 120, 170},
		{"fast, to an earlier version", 0, time.Millisecond, 35, 42},
		{"slow", WindowMax, 100 * time.Millisecond, 2.5, 2.7},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(func(_ context.Context, _ uint64, r io.ReadCloser) error {
				_, err := io.Copy(io.Discard, r)
				return err
			})
			defer p.tasks.Close()
			p.latency, p.perPiece = 50*time.Millisecond, c.perPiece
			began, piece := time.Now(), make([]byte, pieceSize)
			err := p.ends[0].Copy(t.Context(), 1, c.widest, func(w io.Writer) (err error) {
				for n := 0; n < pieces && err == nil; n++ {
					_, err = w.Write(piece)
				}
				return err
			})
			rate := pieces * pieceSize / 1e6 / time.Since(began).Seconds()
			t.Logf("%s: %.1f MB/s", c.name, rate)
			if err != nil || rate < c.from || rate > c.to || p.pieces != pieces {
				t.Errorf("%s: %.1f MB/s, with %d pieces for %d: %v", c.name, rate, p.pieces, pieces, err)
			}
			if p.longestWait > max(window*c.perPiece, p.latency) {
				t.Errorf("%s: a piece waited for %s", c.name, p.longestWait)
			}
		})
	}
}

func FuzzReceive(f *testing.F) {
	f.Add([]byte{9, kindPiece, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 5})
	f.Fuzz(func(t *testing.T, frame []byte) {
		tasks := task.NewGroup("test")
		x := New(Options{Tasks: tasks, Send: func(uint64, []byte) bool { return true }, Accept: func(_ context.Context, _ uint64, r io.ReadCloser) error {
			_, err := io.Copy(io.Discard, r)
			return err
		}})
		_ = x.Receive(frame)
		tasks.Close()
	})
}
