package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"dunlin/internal/ops/output"
)

const (
	// monitoring is the usual address of a server's monitoring port.
	monitoring = "http://127.0.0.1:8222"
	answerWait = 30 * time.Second
	answerMax  = 64 << 20
)

// askHelp describes the flags of commands that query a monitoring port.
var askHelp = []flagHelp{
	{"--tlscacert", "<file>", "CA certificates to check the server's certificate with"},
	{"--tlscert", "<file>", "Client certificate, if the server requires one"},
	{"--tlskey", "<file>", "Key of that certificate"},
}

// askFlags say how to reach a monitoring port.
type askFlags struct{ ca, cert, key string }

func (f *askFlags) add(set *flag.FlagSet) {
	set.StringVar(&f.ca, "tlscacert", "", "")
	set.StringVar(&f.cert, "tlscert", "", "")
	set.StringVar(&f.key, "tlskey", "", "")
}

// port is the monitoring port of a server.
type port struct {
	base   *url.URL
	client http.Client
}

// port returns the port whose address is the only argument, or the usual one.
func (f *askFlags) port(set *flag.FlagSet) (*port, error) {
	if set.NArg() > 1 {
		return nil, fmt.Errorf("unexpected word %q after the address", set.Arg(1))
	}
	base, err := monitoringURL(cmp.Or(set.Arg(0), monitoring))
	if err != nil {
		return nil, err
	}
	config, err := clientTLS(f.ca, f.cert, f.key)
	if err != nil {
		return nil, err
	}
	return &port{base, http.Client{Timeout: answerWait, Transport: &http.Transport{TLSClientConfig: config}}}, nil
}

func monitoringURL(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%q is not the address of a monitoring port, such as %s", address, monitoring)
	}
	return u, nil
}

// get reads the JSON at a path. The command is named in the error if the server does not have that path.
func (p *port) get(ctx context.Context, command, path string, query url.Values, into any) error {
	at := p.base.JoinPath(path)
	at.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return err
	}
	answer, err := p.client.Do(request)
	if err != nil {
		return fmt.Errorf("%w. Is this the monitoring port of a running server? It is set by http or -m", err)
	}
	defer answer.Body.Close()
	body := io.LimitReader(answer.Body, answerMax)
	switch {
	case answer.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s does not exist: the server is not Dunlin, is older than dunlin %s, or has no system account", at, command)
	case answer.StatusCode != http.StatusOK:
		why, _ := io.ReadAll(io.LimitReader(body, 1000)) // the status alone says enough
		return fmt.Errorf("%s: %s: %s", at, answer.Status, output.Printable(string(why)))
	}
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("%s: unreadable answer: %w", at, err)
	}
	return nil
}
