package leafnode_test

import (
	"bytes"
	"fmt"
	"testing"

	"dunlin/internal/core/perm"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// BenchmarkEntrance measures what a hub does with each message of a leaf node, apart from delivering it.
func BenchmarkEntrance(b *testing.B) {
	const header = "NATS/1.0\r\nNats-Msg-Id: 0123456789\r\nContent-Type: text/plain\r\n\r\n"
	const plain = "LMSG orders.eu.new 5\r\nhello\r\n"
	restricted := &perm.Permissions{Publish: &perm.Subjects{Allow: []string{"orders.>"}, Deny: []string{"orders.us.>"}}}
	for _, c := range []struct {
		name, msg   string
		permissions *perm.Permissions
	}{
		{"plain", plain, nil},
		{"restricted", plain, restricted},
		{"header", fmt.Sprintf("HMSG orders.eu.new %d %d\r\n%shello\r\n", len(header), len(header)+5, header), nil},
	} {
		b.Run(c.name, func(b *testing.B) {
			o := &server.Options{LeafNodes: server.LeafNodes{Host: "127.0.0.1", Port: -1}}
			o.Auth.Users = []*server.User{{Name: "edge", Password: "edge", Permissions: c.permissions}}
			leaf := rawLeaf(b, testkit.Start(b, o))
			const batch = 1000
			text := bytes.Repeat([]byte(c.msg), batch)
			b.ReportAllocs()
			b.ResetTimer()
			for sent := 0; sent < b.N; sent += batch {
				if err := leaf.TrySend(text); err != nil {
					b.Fatal(err)
				}
			}
			leaf.Sync()
		})
	}
}

// BenchmarkOutlet measures the way of a message from one leaf node to another.
func BenchmarkOutlet(b *testing.B) {
	o := &server.Options{LeafNodes: server.LeafNodes{Host: "127.0.0.1", Port: -1}}
	o.Auth.Users = []*server.User{{Name: "edge", Password: "edge"}}
	hub := testkit.Start(b, o)
	from, to := rawLeaf(b, hub), testkit.Dial(b, hub.LeafNodeAddr().String())
	to.Send(`CONNECT {"server_id":"other","user":"edge","pass":"edge"}` + "\r\nLS+ orders.>\r\n")
	to.Sync()
	go to.Discard()
	const batch = 1000
	text := bytes.Repeat([]byte("LMSG orders.eu.new 5\r\nhello\r\n"), batch)
	b.ReportAllocs()
	b.ResetTimer()
	for sent := 0; sent < b.N; sent += batch {
		if err := from.TrySend(text); err != nil {
			b.Fatal(err)
		}
	}
	from.Sync()
}
