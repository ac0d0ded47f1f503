package drain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

const (
	pollInterval = time.Second
	replyTimeout = 3 * time.Second
)

// Run drains the server with a name, and prints its progress until it may be stopped or ctx is done.
func Run(ctx context.Context, login *remote.Login, name string, asJSON bool, stdout *os.File) error {
	c, err := remote.Dial(ctx, login)
	if err != nil {
		return err
	}
	defer c.Close()
	d := &drainer{conn: c, name: name, to: stdout, live: logging.IsTerminal(stdout), json: asJSON}
	return d.run(ctx)
}

// drainer follows the progress of a server that is being drained.
type drainer struct {
	conn     *remote.Conn
	name     string
	id       string
	to       io.Writer
	live     bool
	json     bool
	lastLine string
}

// Report is one line of the output of --json.
type Report struct {
	Server string `json:"server"`
	sysapi.Drained
	Done bool `json:"drained"`
}

func (d *drainer) run(ctx context.Context) error {
	var answer struct {
		Server struct{ ID string }
	}
	one, err := json.Marshal(map[string]any{"server_name": d.name, "exact_match": true})
	if err != nil {
		return err
	}
	if err := d.request(ctx, "$SYS.REQ.SERVER.PING.VARZ", one, &answer); err != nil {
		return fmt.Errorf("server %q: %w. nats server list shows the names; the user must be one of the system account", d.name, err)
	}
	if d.id = answer.Server.ID; d.id == d.conn.Info.ServerID {
		return fmt.Errorf("this command is connected to %q itself, which would disconnect it; name another server with --server", d.name)
	}
	for {
		var now struct{ Data sysapi.Drained }
		if err := d.request(ctx, "$SYS.REQ.SERVER."+d.id+".DRAIN", nil, &now); err != nil {
			return fmt.Errorf("server %q cannot be drained: %w. Is it nats-server, an older version, or stopped already?", d.name, err)
		}
		left := &now.Data
		done := left.Clients+left.Leads == 0
		if err := d.printProgress(left, done); err != nil || done {
			return err
		}
		select {
		case <-ctx.Done():
			if !d.json {
				d.printLine("The server goes on draining; run the command again to see how far it is.\n")
			}
			return nil
		case <-time.After(pollInterval):
		}
	}
}

// printProgress prints what the server has left, if that has changed.
func (d *drainer) printProgress(left *sysapi.Drained, done bool) error {
	text := fmt.Sprintf("%s has %s and leads %s", output.Printable(d.name), output.Count(left.Clients, "client"), output.Count(left.Leads, "stream"))
	if text == d.lastLine && !done {
		return nil
	}
	d.lastLine = text
	if d.json {
		return json.NewEncoder(d.to).Encode(&Report{d.name, *left, done})
	}
	if !done {
		d.printLine(text)
		return nil
	}
	d.printLine(fmt.Sprintf("%s has no clients left and leads no replicated streams. You can stop it now.\n", output.Printable(d.name)))
	if left.Single > 0 {
		fmt.Fprintf(d.to, "%s will be unavailable while it is stopped: there is no other replica.\n", output.Count(left.Single, "stream"))
	}
	return nil
}

// printLine replaces the line on a terminal, or else prints a new one.
func (d *drainer) printLine(text string) {
	if d.live {
		fmt.Fprint(d.to, "\r\x1b[K", text)
	} else {
		fmt.Fprintln(d.to, strings.TrimSuffix(text, "\n"))
	}
}

// request sends a request and reads the answer, which may be an error from the server.
func (d *drainer) request(ctx context.Context, subject string, body []byte, into any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, replyTimeout, fmt.Errorf("no answer within %s", replyTimeout))
	defer cancel()
	text, err := d.conn.Request(ctx, subject, body)
	if err != nil {
		return err
	}
	var failed struct{ Error *struct{ Description string } }
	if err := json.Unmarshal(text, &failed); err != nil {
		return fmt.Errorf("unreadable answer: %w", err)
	}
	if failed.Error != nil {
		return errors.New(output.Printable(failed.Error.Description))
	}
	return json.Unmarshal(text, into)
}
