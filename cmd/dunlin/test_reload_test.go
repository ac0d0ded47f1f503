package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestCheckOfAReload: the exit code tells whether a new file can be reloaded, takes a restart, or is wrong.
func TestCheckOfAReload(t *testing.T) {
	dir := t.TempDir()
	now := write(t, filepath.Join(dir, "now.conf"), "port: 4333, cluster { port: 6333 }\n")
	for _, c := range []struct {
		next, flag, want string
		code             int
	}{
		{"port: 4333, cluster { port: 6333 }, debug: true", "-t", "next.conf can be reloaded", 0},
		{"port: 4444, cluster { port: 6333 }", "-t", "config reload not supported for port", 3},
		{"port: 4444, cluster { port: 6333 }", "-t -p 5000", "can be reloaded", 0},
		{"port: 4333, cluster { port: 6333 }, no_sublist_cache: false, ping_interval: 5", "-t", "warning: ", 0},
		{"port: 4333, cluster { port: 6333, accounts: [A] }", "-t", "account missing", 1},
		{"port: many", "-t", "next.conf:1:7: port", 1},
		{"", "-t", "the configuration is empty", 1},
		{"port: 4333", "-D", "only be used together with -t", 1},
	} {
		next := write(t, filepath.Join(dir, "next.conf"), c.next+"\n")
		_, stderr, code := once(t, append(strings.Fields(c.flag), "-c", now, "--test_reload", next)...)
		if code != c.code || !strings.Contains(stderr, c.want) {
			t.Errorf("%s with %q: exit code %d, %q; want %d, %q", c.flag, c.next, code, stderr, c.code, c.want)
		}
	}
}
