package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"dunlin/internal/ops/mqttadmin"
	"dunlin/internal/ops/remote"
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
		return mqttadmin.RemoveSession(ctx, c, f.client, f.user)
	}
	return mqttadmin.PrintSessions(ctx, c, f.asJSON, stdout)
}
