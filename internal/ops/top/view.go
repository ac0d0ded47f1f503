package top

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dunlin/internal/base/figure"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

// View is what dunlin top shows. All rates are per second.
type View struct {
	Time        time.Time        `json:"time"`
	Silent      []string         `json:"silent"` // known servers that did not answer
	Servers     []serverRow      `json:"servers"`
	Connections []*connectionRow `json:"connections"`
}

// throughput is per second, and counts what the server receives as "in".
type throughput struct {
	MsgsIn   float64 `json:"msgs_in"`
	MsgsOut  float64 `json:"msgs_out"`
	BytesIn  float64 `json:"bytes_in"`
	BytesOut float64 `json:"bytes_out"`
}

type serverRow struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster,omitempty"`
	Fault   string `json:"fault,omitempty"`
	throughput
	Connections   int       `json:"connections"`
	Subscriptions int       `json:"subscriptions"`
	SlowConsumers int64     `json:"slow_consumers"`
	CPU           float64   `json:"cpu"` // percentage of one core
	Memory        int64     `json:"memory"`
	Start         time.Time `json:"start"`
}

type connectionRow struct {
	Server  string `json:"server"`
	Cid     uint64 `json:"cid"`
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
	Account string `json:"account,omitempty"`
	User    string `json:"user,omitempty"`
	throughput
	Pending       int64  `json:"pending"`
	Subscriptions int    `json:"subscriptions"`
	RTT           string `json:"rtt,omitempty"`
	rtt           time.Duration
}

// viewSince calculates the rates since an earlier sample. They are 0 if there is none.
func (s *sample) viewSince(before *sample) *View {
	v := &View{Time: s.at.UTC(), Silent: append([]string{}, s.silent...), Servers: []serverRow{}, Connections: []*connectionRow{}}
	for _, now := range s.servers {
		n := now.Varz
		t := serverRow{
			Name: now.Name, Cluster: now.Cluster, Connections: n.Connections, Subscriptions: int(n.Subscriptions),
			SlowConsumers: n.SlowConsumers, CPU: n.CPU, Memory: n.Mem, Start: n.Start,
		}
		if now.Healthz.Status != "ok" {
			t.Fault = cmp.Or(now.Healthz.Error, "no answer about its health")
		}
		if i := before.serverIndex(now.ID); i >= 0 {
			was := before.servers[i].Varz
			each := remote.Rates(n.Now.Sub(was.Now))
			t.MsgsIn, t.MsgsOut = each(n.InClientMsgs, was.InClientMsgs), each(n.OutClientMsgs, was.OutClientMsgs)
			t.BytesIn, t.BytesOut = each(n.InClientBytes, was.InClientBytes), each(n.OutClientBytes, was.OutClientBytes)
		}
		v.Servers = append(v.Servers, t)
	}
	slices.SortFunc(v.Servers, func(a, b serverRow) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Name, b.Name))
	})
	for id, now := range s.connections {
		c := &connectionRow{
			Server: now.server, Cid: now.Cid, Name: now.Name, Address: fmt.Sprintf("%s:%d", now.IP, now.Port), Account: now.Account,
			User: now.User, Pending: now.Pending, Subscriptions: now.Subs, RTT: now.RTT,
		}
		c.rtt, _ = time.ParseDuration(now.RTT) // 0 if not measured yet
		if before != nil {
			if was, ok := before.connections[id]; ok {
				each := remote.Rates(s.at.Sub(before.at))
				c.MsgsIn, c.MsgsOut = each(now.InMsgs, was.InMsgs), each(now.OutMsgs, was.OutMsgs)
				c.BytesIn, c.BytesOut = each(now.InBytes, was.InBytes), each(now.OutBytes, was.OutBytes)
			}
		}
		v.Connections = append(v.Connections, c)
	}
	return v
}

func (s *sample) serverIndex(id string) int {
	if s == nil {
		return -1
	}
	return slices.IndexFunc(s.servers, func(c serverSample) bool { return c.ID == id })
}

// selectConnections keeps only the connections to show, in their order.
func (v *View) selectConnections(o *Options) {
	by := sortOrders[o.Sort].by
	slices.SortFunc(v.Connections, func(a, b *connectionRow) int {
		return cmp.Or(cmp.Compare(by(b), by(a)), cmp.Compare(a.Server, b.Server), cmp.Compare(a.Cid, b.Cid))
	})
	v.Connections = v.Connections[:min(len(v.Connections), o.Limit)]
}

func (v *View) print(o *Options, to io.Writer) error {
	if !o.JSON {
		_, err := io.WriteString(to, v.formatText(o, output.Ink{}))
		return err
	}
	v.selectConnections(o)
	return output.WriteJSON(to, v)
}

func (v *View) formatText(o *Options, i output.Ink) string {
	v.selectConnections(o)
	var b strings.Builder
	var faults, drained []string
	for _, name := range v.Silent {
		faults = append(faults, output.Printable(name)+" does not answer")
	}
	for _, s := range v.Servers {
		switch s.Fault {
		case "":
		case sysapi.HealthLameDuck:
			drained = append(drained, output.Printable(s.Name)+" is drained: stop or restart it")
		default:
			faults = append(faults, output.Printable(s.Name)+": "+output.Printable(s.Fault))
		}
	}
	health := i.Paint("32", "all healthy")
	switch {
	case len(faults) > 0:
		health = i.Paint("1;31", output.Count(len(faults), "fault"))
	case len(drained) > 0:
		health = fmt.Sprintf("%d drained", len(drained))
	}
	fmt.Fprintf(&b, "%s, %s, at %s\n", i.Heading(output.Count(len(v.Servers), "server")), health, v.Time.Local().Format(time.TimeOnly))
	for _, f := range append(faults, drained...) {
		fmt.Fprintf(&b, "  %s\n", f)
	}
	servers := [][]string{{"SERVER", "CLUSTER", "MSGS IN/s", "MSGS OUT/s", "IN/s", "OUT/s", "CLIENTS", "SUBS", "SLOW", "CPU", "MEMORY", "RUNNING"}}
	for _, s := range v.Servers {
		servers = append(servers, []string{
			s.Name, s.Cluster, figure.Short(s.MsgsIn), figure.Short(s.MsgsOut), figure.Short(s.BytesIn) + "B", figure.Short(s.BytesOut) + "B", fmt.Sprint(s.Connections),
			fmt.Sprint(s.Subscriptions), fmt.Sprint(s.SlowConsumers), fmt.Sprintf("%.0f%%", s.CPU), figure.Short(float64(s.Memory)) + "B", figure.Age(v.Time.Sub(s.Start)),
		})
	}
	writeColumns(&b, i, servers, 2)
	clients := [][]string{{"CLIENT", "SERVER", "ACCOUNT", "CID", "MSGS IN/s", "MSGS OUT/s", "IN/s", "OUT/s", "PENDING", "SUBS", "RTT"}}
	for _, c := range v.Connections {
		clients = append(clients, []string{
			cmp.Or(c.Name, c.User, c.Address), c.Server, c.Account, fmt.Sprint(c.Cid), figure.Short(c.MsgsIn), figure.Short(c.MsgsOut), figure.Short(c.BytesIn) + "B",
			figure.Short(c.BytesOut) + "B", figure.Short(float64(c.Pending)) + "B", fmt.Sprint(c.Subscriptions), figure.Duration(c.rtt),
		})
	}
	if len(v.Connections) > 0 {
		writeColumns(&b, i, clients, 3)
	}
	return b.String()
}

// writeColumns writes a table after a blank line. The first columns hold names, the others numbers.
func writeColumns(b *strings.Builder, i output.Ink, rows [][]string, names int) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for n := range row {
			row[n] = cmp.Or(clipName(output.Printable(row[n])), "-")
			widths[n] = max(widths[n], utf8.RuneCountInString(row[n]))
		}
	}
	for n, row := range rows {
		var line strings.Builder
		for k, cell := range row {
			gap := strings.Repeat(" ", widths[k]-utf8.RuneCountInString(cell))
			if k < names {
				line.WriteString(cell + gap + "  ")
			} else {
				line.WriteString(gap + cell + "  ")
			}
		}
		text := strings.TrimRight(line.String(), " ")
		if n == 0 {
			text = "\n" + i.Heading(text)
		}
		b.WriteString(text + "\n")
	}
}

// clipName keeps a long name from pushing the other columns off the screen.
func clipName(name string) string {
	const limit = 24
	if r := []rune(name); len(r) > limit {
		return string(r[:limit-1]) + "…"
	}
	return name
}
