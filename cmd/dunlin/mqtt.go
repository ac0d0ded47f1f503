package main

import (
	"errors"
	"os"
	"strings"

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
		{"--user", "<name>", "User of the session to remove, as \"sessions\" lists it (default: none)"},
		{"--json", "", "Print JSON instead of text"},
	}, loginHelp...)}},
	json: []flagHelp{
		{"[].client", "", "Client id"},
		{"[].user", "", "User name under which the session is stored"},
		{"[].owner", "", "Identity that it belongs to; missing if an earlier version stored it last"},
		{"[].connected", "", "Whether the client is connected"},
		{"[].left", "", "When it disconnected"},
		{"[].expires", "", "When the session ends unless the client reconnects"},
		{"[].filters[].filter", "", "Topics that it subscribes to"},
		{"[].filters[].qos", "", "Quality of service, 0 to 2"},
	},
	words: []string{"sessions", "remove"},
	run:   runMQTT,
}

// runMQTT lists and deletes the persistent sessions of MQTT clients.
func runMQTT(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	user, asJSON := set.String("user", "", ""), set.Bool("json", false, "")
	var to loginFlags
	to.add(set)
	action := ""
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		action, args = args[0], args[1:]
	}
	if err := parseFlags(set, "mqtt", args); err != nil {
		return err
	}
	list, remove := action == "sessions" && set.NArg() == 0, action == "remove" && set.NArg() == 1
	if !list && !remove {
		return errors.New("dunlin mqtt needs \"sessions\", or \"remove\" and one client id; see dunlin mqtt --help")
	}
	login, err := to.login("dunlin mqtt")
	if err != nil {
		return err
	}
	ctx, stop := interruptContext()
	defer stop()
	c, err := remote.Dial(ctx, login)
	if err != nil {
		return err
	}
	defer c.Close()
	if remove {
		return mqttadmin.RemoveSession(ctx, c, set.Arg(0), *user)
	}
	return mqttadmin.PrintSessions(ctx, c, *asJSON, stdout)
}
