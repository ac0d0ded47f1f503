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
	drainLook = time.Second
	drainWait = 3 * time.Second // for an answer
)

// Run drains the server with a name, and prints its progress until it may be stopped or ctx is done.
func Run(ctx context.Context, login *remote.Login, name string, asJSON bool, stdout *os.File) error {
	c, err := remote.Dial(ctx, login)
	if err != nil {
		return err
	}
	defer c.Close()
	d := &drain{client: c, name: name, to: stdout, live: logging.IsTerminal(stdout), json: asJSON}
	return d.run(ctx)
}

// drain follows the progress of a server that is being drained.
type drain struct {
	client *remote.Conn
	name   string
	id     string
	to     io.Writer
	live   bool
	json   bool
	said   string
}

// Report is a line of JSON.
type Report struct {
	Server string `json:"server"`
	sysapi.Drained
	Done bool `json:"drained"`
}

func (d *drain) run(ctx context.Context) error {
	var answer struct {
		Server struct{ ID string }
	}
	one, err := json.Marshal(map[string]any{"server_name": d.name, "exact_match": true})
	if err != nil {
		return err
	}
	if err := d.ask(ctx, "$SYS.REQ.SERVER.PING.VARZ", one, &answer); err != nil {
		return fmt.Errorf("server %q: %w. nats server list shows the names; the user must be one of the system account", d.name, err)
	}
	if d.id = answer.Server.ID; d.id == d.client.Info.ServerID {
		return fmt.Errorf("this command is connected to %q itself, which would disconnect it; name another server with --server", d.name)
	}
	for {
		var now struct{ Data sysapi.Drained }
		if err := d.ask(ctx, "$SYS.REQ.SERVER."+d.id+".DRAIN", nil, &now); err != nil {
			return fmt.Errorf("server %q cannot be drained: %w. Is it nats-server, an older version, or stopped already?", d.name, err)
		}
		left := &now.Data
		done := left.Clients+left.Leads == 0
		if err := d.report(left, done); err != nil || done {
			return err
		}
		select {
		case <-ctx.Done():
			if !d.json {
				d.say("The server goes on draining; run the command again to see how far it is.\n")
			}
			return nil
		case <-time.After(drainLook):
		}
	}
}

// report prints how far the server has got, if that has changed.
func (d *drain) report(left *sysapi.Drained, done bool) error {
	text := fmt.Sprintf("%s has %s and leads %s", output.Printable(d.name), output.Count(left.Clients, "client"), output.Count(left.Leads, "stream"))
	if text == d.said && !done {
		return nil
	}
	d.said = text
	if d.json {
		return json.NewEncoder(d.to).Encode(&Report{d.name, *left, done})
	}
	if !done {
		d.say(text)
		return nil
	}
	d.say(fmt.Sprintf("%s has no clients left and leads no replicated streams. You can stop it now.\n", output.Printable(d.name)))
	if left.Single > 0 {
		fmt.Fprintf(d.to, "%s will be unavailable while it is stopped: there is no other replica.\n", output.Count(left.Single, "stream"))
	}
	return nil
}

// say replaces the line on a terminal, or else prints a new one.
func (d *drain) say(text string) {
	if d.live {
		fmt.Fprint(d.to, "\r\x1b[K", text)
	} else {
		fmt.Fprintln(d.to, strings.TrimSuffix(text, "\n"))
	}
}

// ask sends a request and reads the answer, which may be an error from the server.
func (d *drain) ask(ctx context.Context, subject string, body []byte, into any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, drainWait, fmt.Errorf("no answer within %s", drainWait))
	defer cancel()
	text, err := d.client.Request(ctx, subject, body)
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
