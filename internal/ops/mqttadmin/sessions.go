package mqttadmin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

// PrintSessions prints the persistent sessions of the account.
func PrintSessions(ctx context.Context, c *remote.Conn, asJSON bool, stdout io.Writer) error {
	list, err := listSessions(ctx, c)
	if err != nil {
		return err
	}
	if asJSON {
		return output.WriteJSON(stdout, list)
	}
	_, err = io.WriteString(stdout, formatSessions(list))
	return err
}

func requestJSON(ctx context.Context, c *remote.Conn, subject string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if body, err = c.Request(ctx, subject, body); err != nil {
		return fmt.Errorf("no server answers for MQTT sessions of this account: %w", err)
	}
	return json.Unmarshal(body, response)
}

// RemoveSession ends a session, and disconnects its client.
func RemoveSession(ctx context.Context, c *remote.Conn, client, user string) error {
	var a sysapi.MQTTRemoved
	if err := requestJSON(ctx, c, sysapi.MQTTRemoveSubject, &sysapi.MQTTRemove{Client: client, User: user}, &a); err != nil {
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
		if err := requestJSON(ctx, c, sysapi.MQTTSessionsSubject, &sysapi.MQTTSessionsRequest{Next: next}, &a); err != nil {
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

func formatSessions(list []sysapi.MQTTSession) string {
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
