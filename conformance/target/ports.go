package target

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Below the ephemeral ranges of Linux (32768) and others (49152).
const portMin, portMax = 12000, 32000

// claimsMax is how many of the most recent ports are reserved against other processes. A conversation uses five, and a
// few dozen may be in use at the same time.
const claimsMax = 500

var handed struct {
	sync.Mutex
	ports map[int]bool
	// claims contains UDP sockets with the same port numbers, which nothing here uses. They stop other test runs on the
	// machine from choosing the same port between our choice and the start of the server. Without them, two parallel
	// runs caused two or three failures in 670 conversations.
	claims []net.PacketConn
}

// FreePort returns a TCP port on the loopback address that nobody is listening on, that this process has not returned
// recently, and that no other test run has just reserved.
func FreePort() (int, error) {
	handed.Lock()
	defer handed.Unlock()
	if handed.ports == nil || len(handed.ports) > (portMax-portMin)*3/4 { // the recent ones are still claimed
		handed.ports = map[int]bool{}
	}
	for range 1000 {
		port := portMin + rand.IntN(portMax-portMin)
		if handed.ports[port] {
			continue
		}
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		claim, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			_ = claim.Close() // was never used
			continue
		}
		if err := l.Close(); err != nil {
			return 0, fmt.Errorf("free port: %w", err)
		}
		handed.ports[port] = true
		if handed.claims = append(handed.claims, claim); len(handed.claims) > claimsMax {
			_ = handed.claims[0].Close()
			handed.claims = handed.claims[1:]
		}
		return port, nil
	}
	return 0, fmt.Errorf("no free port between %d and %d", portMin, portMax)
}
