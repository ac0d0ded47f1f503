package netx

import (
	"context"
	"net"
)

// noKeepAlive leaves it to the protocol's own pings to detect a dead peer. TCP keepalives would only wake mobile
// devices.
const noKeepAlive = -1

// Listen listens for TCP connections on an address in the form host:port. Connections that AcceptAll accepts from it
// have no keepalive, and the congestion control described at Dial.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	if n := networkOf(ctx); n != nil {
		return n.Listen(address)
	}
	lc := net.ListenConfig{Control: beginUnpaced, KeepAlive: noKeepAlive}
	return lc.Listen(context.Background(), "tcp", address)
}

// Dial opens a TCP connection without keepalive. Some congestion controls pace what is sent: BBR does so with a timer,
// at the speed that it estimates for the path. If the system uses one of them and both ends are on this machine, the
// connection gets one without pacing. Connections to other machines use the system's congestion control.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	if n := networkOf(ctx); n != nil {
		return n.Dial(ctx, address)
	}
	d := net.Dialer{Control: beginUnpaced, KeepAlive: noKeepAlive}
	nc, err := d.DialContext(ctx, "tcp", address)
	if err == nil {
		paceRemote(nc)
	}
	return nc, err
}

// local reports whether both ends of a TCP connection are on this machine.
func local(nc net.Conn) bool {
	here, ok := nc.LocalAddr().(*net.TCPAddr)
	if !ok {
		return false
	}
	there, ok := nc.RemoteAddr().(*net.TCPAddr)
	return ok && (there.IP.IsLoopback() || there.IP.Equal(here.IP))
}
