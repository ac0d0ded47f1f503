package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

var mqttCommand = subcommand{
	name:  "mqtt",
	short: "List and remove the persistent sessions of MQTT clients",
	usage: []string{"sessions [flags]", "remove [flags] <client id>"},
	about: `"sessions" lists the persistent sessions of an account. "remove" ends one, and disconnects its client.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--user", "<name>", "MQTT user that the session to remove belongs to (default: none)"},
		{"--json", "", "Print JSON instead of text"},
	}, loginHelp...)}},
	json: []flagHelp{
		{"[].client", "", "Client id"},
		{"[].user", "", "User who owns the session"},
		{"[].connected", "", "Whether the client is connected"},
		{"[].left", "", "When it disconnected"},
		{"[].expires", "", "When the session ends unless the client reconnects"},
		{"[].filters[].filter", "", "Topics that it subscribes to"},
		{"[].filters[].qos", "", "Quality of service, 0 to 2"},
	},
	words: []string{"sessions", "remove"},
	run:   runMQTT,
}

// mqttFlags are the flags of "dunlin mqtt".
type mqttFlags struct {
	login        *remote.Login
	action       string
	client, user string
	asJSON       bool
}

func parseMQTTFlags(args []string) (*mqttFlags, error) {
	f, set := new(mqttFlags), newFlags()
	var to loginFlags
	set.StringVar(&f.user, "user", "", "")
	set.BoolVar(&f.asJSON, "json", false, "")
	to.add(set)
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		f.action, args = args[0], args[1:]
	}
	if err := parseFlags(set, "mqtt", args); err != nil {
		return nil, err
	}
	switch {
	case f.action == "sessions" && set.NArg() == 0:
	case f.action == "remove" && set.NArg() == 1:
		f.client = set.Arg(0)
	default:
		return nil, errors.New("dunlin mqtt needs \"sessions\", or \"remove\" and one client id; see dunlin mqtt --help")
	}
	var err error
	f.login, err = to.login("dunlin mqtt")
	return f, err
}

// runMQTT lists and deletes the persistent sessions of MQTT clients.
func runMQTT(args []string, _, stdout, _ *os.File) error {
	f, err := parseMQTTFlags(args)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	c, err := remote.Dial(ctx, f.login)
	if err != nil {
		return err
	}
	defer c.Close()
	if f.action == "remove" {
		return removeSession(ctx, c, f)
	}
	list, err := listSessions(ctx, c)
	if err != nil {
		return err
	}
	if f.asJSON {
		return output.WriteJSON(stdout, list)
	}
	_, err = io.WriteString(stdout, sessionsText(list))
	return err
}

func askMQTT(ctx context.Context, c *remote.Conn, subject string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	if body, err = c.Request(ctx, subject, body); err != nil {
		return fmt.Errorf("no server answers for MQTT sessions of this account: %w", err)
	}
	return json.Unmarshal(body, answer)
}

func removeSession(ctx context.Context, c *remote.Conn, f *mqttFlags) error {
	var a sysapi.MQTTRemoved
	if err := askMQTT(ctx, c, sysapi.MQTTRemoveSubject, &sysapi.MQTTRemove{Client: f.client, User: f.user}, &a); err != nil {
		return err
	}
	if a.Error != "" {
		return errors.New(a.Error)
	}
	return nil
}

// listSessions sorts by client id and user. The server returns sessions in the order in which they were last stored.
func listSessions(ctx context.Context, c *remote.Conn) ([]sysapi.MQTTSession, error) {
	list := []sysapi.MQTTSession{}
	for next := uint64(0); ; {
		var a sysapi.MQTTSessions
		if err := askMQTT(ctx, c, sysapi.MQTTSessionsSubject, &sysapi.MQTTSessionsRequest{Next: next}, &a); err != nil {
			return nil, err
		}
		if a.Error != "" {
			return nil, errors.New(a.Error)
		}
		list = append(list, a.Sessions...)
		if a.Next <= next {
			slices.SortFunc(list, func(a, b sysapi.MQTTSession) int {
				return cmp.Or(cmp.Compare(a.Client, b.Client), cmp.Compare(a.User, b.User))
			})
			return list, nil
		}
		next = a.Next
	}
}

func sessionsText(list []sysapi.MQTTSession) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLIENT\tUSER\tCONNECTED\tEXPIRES\tSUBSCRIPTIONS")
	for i := range list {
		s := &list[i]
		there, end := "yes", "never"
		if !s.Connected {
			there = "no"
		}
		if s.Left != nil {
			there = "until " + s.Left.Local().Format(time.DateTime)
		}
		if s.Expires != nil {
			end = s.Expires.Local().Format(time.DateTime)
		} else if s.Connected {
			end = "-"
		}
		var filters []string
		for _, f := range s.Filters {
			filters = append(filters, fmt.Sprintf("%s (QoS %d)", f.Filter, f.QoS))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", output.Printable(s.Client), output.Printable(s.User), there, end, output.Printable(strings.Join(filters, ", ")))
	}
	_ = w.Flush() // a strings.Builder never fails
	return b.String()
}
