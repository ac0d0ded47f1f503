package load

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	// leafSubs is the number of subscriptions of each leaf node.
	leafSubs = 10
	// leavesTimeout limits the time until all leaf nodes know about each other.
	leavesTimeout = 5 * time.Minute
)

// leaves connects Count leaf nodes at once, each with its own subscriptions, and waits until each has been told about
// the subscriptions of all others.
func leaves(spec Spec, a Access, snap Snapshot) (Result, error) {
	all := make([]*leaf, spec.Count)
	told := make(chan bool, spec.Count)
	defer func() {
		for _, l := range all {
			if l != nil {
				l.leave()
			}
		}
	}()
	return grow(spec.Count, snap, func() error {
		for i := range all {
			all[i] = &leaf{id: i, others: (spec.Count - 1) * leafSubs}
			go all[i].run(a.Leaves, told)
		}
		limit := time.After(leavesTimeout)
		for n := range spec.Count {
			select {
			case <-told:
			case <-limit:
				return fmt.Errorf("after %v, %d of %d leaf nodes know all subscriptions; the last error was: %v", leavesTimeout, n, spec.Count, all[0].why())
			}
		}
		return nil
	})
}

// leaf is a leaf node.
type leaf struct {
	id, others int  // others are the subscriptions of all other leaf nodes
	knew       bool // about all of them

	mu   sync.Mutex
	conn net.Conn
	left bool
	err  error // why the last connection ended
}

func (l *leaf) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.left = true; l.conn != nil {
		l.conn.Close()
	}
}

func (l *leaf) why() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// run connects, and tries again after a second if that fails. Real leaf nodes do the same: a busy nats-server does not
// always read their CONNECT in time.
func (l *leaf) run(addr string, told chan<- bool) {
	for {
		c, err := net.DialTimeout("tcp", addr, connectTimeout)
		l.mu.Lock()
		if l.conn = c; l.left {
			if err == nil {
				c.Close()
			}
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		if err == nil {
			err = l.talk(c, told)
			c.Close()
		}
		l.mu.Lock()
		l.err = err
		l.mu.Unlock()
		time.Sleep(time.Second)
	}
}

// talk handles one connection. It signals once that it has been told about everything.
func (l *leaf) talk(c net.Conn, told chan<- bool) error {
	r := bufio.NewReaderSize(c, 16<<10)
	if _, err := r.ReadSlice('\n'); err != nil {
		return fmt.Errorf("leaf node %d waits for INFO: %w", l.id, err)
	}
	hello := fmt.Appendf(nil, "CONNECT {\"version\":\"2.15.3\",\"server_id\":\"LEAF%d\",\"name\":\"leaf-%[1]d\",\"cluster\":\"leaf-%[1]d\",\"headers\":true,\"compress_mode\":\"off\",\"protocol\":3}\r\n", l.id)
	for n := range leafSubs {
		hello = fmt.Appendf(hello, "LS+ bench.leaf.%05d.%02d\r\n", l.id, n)
	}
	if _, err := c.Write(hello); err != nil {
		return fmt.Errorf("leaf node %d: %w", l.id, err)
	}
	for got := 0; ; {
		line, err := r.ReadSlice('\n')
		switch {
		case err == bufio.ErrBufferFull: // INFO
		case err != nil:
			return fmt.Errorf("leaf node %d knows %d of %d subscriptions: %w", l.id, got, l.others, err)
		case bytes.HasPrefix(line, []byte("LS+ bench.")):
			if got++; got == l.others && !l.knew {
				l.knew = true
				told <- true
			}
		case bytes.HasPrefix(line, []byte("LS- bench.")):
			got-- // another one has reconnected
		case bytes.HasPrefix(line, []byte("PING")):
			if _, err := c.Write([]byte("PONG\r\n")); err != nil {
				return err
			}
		case bytes.HasPrefix(line, []byte("-ERR")):
			return fmt.Errorf("leaf node %d received %q", l.id, line)
		}
	}
}
