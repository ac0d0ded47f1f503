package main

import (
	"cmp"
	"flag"
	"fmt"
	"time"

	"dunlin/internal/ops/remote"
)

// defaultServerURL is the usual address of a server's client port.
const defaultServerURL = "nats://127.0.0.1:4222"

// loginHelp describes the flags of commands that connect as a client.
var loginHelp = append([]flagHelp{
	{"-s, --server", "<url,url>", "Servers to connect to, nats://user:password@host:4222 (default: this machine)"},
	{"--creds", "<file>", "Credentials to log in with"},
}, tlsHelp...)

// loginFlags say how to connect as a client.
type loginFlags struct {
	urls, creds string
	tls         tlsFlags
}

func (f *loginFlags) add(set *flag.FlagSet) {
	set.StringVar(&f.urls, "s", defaultServerURL, "")
	set.StringVar(&f.urls, "server", defaultServerURL, "")
	set.StringVar(&f.creds, "creds", "", "")
	f.tls.add(set)
}

// login returns the options for a connection with this name.
func (f *loginFlags) login(name string) (*remote.Login, error) {
	config, err := remote.TLSConfig(f.tls.ca, f.tls.cert, f.tls.key)
	return &remote.Login{Name: name, URLs: f.urls, Credentials: f.creds, TLS: config}, err
}

// tlsHelp describes the TLS flags of all commands that connect to a server.
var tlsHelp = []flagHelp{
	{"--tlscacert", "<file>", "CA certificates to check the server's certificate with"},
	{"--tlscert", "<file>", "Client certificate, if the server requires one"},
	{"--tlskey", "<file>", "Key of that certificate"},
}

// tlsFlags name the certificate files for a connection to a server.
type tlsFlags struct{ ca, cert, key string }

func (f *tlsFlags) add(set *flag.FlagSet) {
	set.StringVar(&f.ca, "tlscacert", "", "")
	set.StringVar(&f.cert, "tlscert", "", "")
	set.StringVar(&f.key, "tlskey", "", "")
}

// monitor returns the monitoring port whose address is the only argument, or else the default one.
func (f *tlsFlags) monitor(set *flag.FlagSet) (*remote.Monitor, error) {
	if set.NArg() > 1 {
		return nil, fmt.Errorf("unexpected word %q after the address", set.Arg(1))
	}
	base, err := remote.MonitorURL(cmp.Or(set.Arg(0), remote.DefaultMonitor))
	if err != nil {
		return nil, err
	}
	config, err := remote.TLSConfig(f.ca, f.cert, f.key)
	return remote.NewMonitor(base, config, 30*time.Second), err
}
