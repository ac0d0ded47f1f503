package target

import "context"

// OlderVersions are the last releases of earlier series of nats-server. Installations that migrate run them next to Dunlin.
var OlderVersions = []string{"2.10.27", "2.11.17", "2.12.15"}

// Older returns nats-server in one of OlderVersions, installed into the cache.
func Older(ctx context.Context, version string) (Binary, error) {
	path, err := install(ctx, "github.com/nats-io/nats-server/v2@v"+version, "nats-server")
	return Binary{Path: path, Name: "nats-server"}, err
}
