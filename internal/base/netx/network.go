package netx

import (
	"context"
	"net"
)

// Network replaces the system's TCP in simulations.
type Network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

type networkKey struct{}

// WithNetwork returns a context in which Listen and Dial use n.
func WithNetwork(ctx context.Context, n Network) context.Context {
	return context.WithValue(ctx, networkKey{}, n)
}

func networkOf(ctx context.Context) Network {
	n, _ := ctx.Value(networkKey{}).(Network)
	return n
}
