package mqtt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestQoSAcrossImport: a message that a service import takes to another account waits there for a session.
func TestQoSAcrossImport(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.conf")
	text := fmt.Appendf(nil, `
		jetstream {store_dir: %q}
		mqtt {listen: "127.0.0.1:-1"}
		accounts {
			A {jetstream: enabled, users: [{user: ann, password: ann}], exports: [{service: home.lamp}]}
			B {jetstream: enabled, users: [{user: admin, password: admin}], imports: [{service: {account: A, subject: home.lamp}, to: light}]}
		}`, dir)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s := testkit.Start(t, testkit.Must[*server.Options](t)(server.LoadOptions(file)))
	leave(subscribe(annLogin.connect(t, s, "lamp", keepSession, 0), "home/lamp", 1))
	p, _ := admin.connect5(t, s, "switch", 0x0c, 0, "light", "gone")
	publish5(p, 2, "light", "one")
	publish5(p, 4, "light", "two")
	p.Close()
	lamp := annLogin.connect(t, s, "lamp", keepSession, 1)
	for _, payload := range []string{"one", "two", "gone"} {
		expect(t, lamp, 4, payload)
	}
}
