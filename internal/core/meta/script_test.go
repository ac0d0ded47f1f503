package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// TestScripts runs the scripts in testdata. Each line is a command; a block shows the refusals, and then the streams. A
// replica's number is 100 times its stream's ID plus its server. The state passes through its JSON after each block.
//
//	version · server N · remove N · join GROUP · settled ID · gone ID SERVER
//	put ID [name=..] [subject=..] [account=..] [on=1,2] [leaving=3] [bytes=..] [memory] [deleted] [revision=..]
//	import ID (as put) · check ID (as put) limit=.. [streams=..] [tiered] [capacity=..]: only asks the budget
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := &script{State: NewState()}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			for line := range strings.Lines(d.Input) {
				if err := s.run(t, strings.Fields(line)); err != nil {
					fmt.Fprintf(&out, "%s: %v\n", strings.TrimSpace(line), err)
				}
			}
			var err error
			if s.State, err = DecodeState(jsapi.Encode(&s.State)); err != nil {
				t.Fatal(err)
			}
			if d.Cmd == "apply" {
				s.describe(&out)
			}
			return cmp.Or(out.String(), "nothing")
		})
	})
}

type script struct {
	State
	index uint64
}

func atoi(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // a missing number is 0
	return n
}

func (s *script) run(t *testing.T, words []string) error {
	words = append(words, "", "")
	id, args := raftid.Group(atoi(words[1])), map[string]string{}
	for _, w := range words[2:] {
		key, value, _ := strings.Cut(w, "=")
		args[key] = cmp.Or(value, "yes")
	}
	cmd := new(Command)
	switch words[0] {
	case "version":
		cmd.Version = Version
	case "server":
		cmd.Server = &Server{Node: raftid.Node(id)}
	case "remove":
		cmd.Remove = raftid.Node(id)
	case "join":
		cmd.Join = id
	case "settled":
		cmd.Settled = &Settled{id, s.Streams[id].Revision}
	case "gone":
		server := raftid.Node(atoi(words[2]))
		cmd.Gone = &Gone{id, server, s.Streams[id].PendingRemovals(server)}
	case "put":
		cmd.Stream = s.assignment(id, args)
	case "import":
		cmd.Import = &Import{Streams: []*Assignment{s.assignment(id, args)}}
	case "check":
		return s.check(s.assignment(id, args), args)
	default:
		t.Fatalf("unknown command %q", words[0])
	}
	received := new(Command)
	if err := json.Unmarshal(jsapi.Encode(cmd), received); err != nil {
		t.Fatal(err)
	}
	s.index++
	_, err := s.Apply(s.index, received)
	return err
}

func (s *script) check(a *Assignment, args map[string]string) error {
	b := Budget{Bytes: atoi(cmp.Or(args["limit"], "-1")), Streams: int(atoi(args["streams"])), Tiered: args["tiered"] != ""}
	if args["capacity"] != "" {
		n := atoi(args["capacity"])
		b.Capacity = map[raftid.Node]int64{1: n, 2: n, 3: n}
	}
	if err := s.CheckBudget(&b, a, nil); err != nil {
		return err
	}
	return nil
}

// assignment returns a new stream, or the next revision of one.
func (s *script) assignment(id raftid.Group, args map[string]string) *Assignment {
	refs := func(servers string) (list []ReplicaRef) {
		for server := range strings.FieldsFuncSeq(servers, func(r rune) bool { return r == ',' }) {
			list = append(list, ReplicaRef{raftid.Node(100*int64(id) + atoi(server)), raftid.Node(atoi(server))})
		}
		return list
	}
	a := &Assignment{ID: id, Account: cmp.Or(args["account"], "A"), Created: time.Unix(int64(id), 0), Deleted: args["deleted"] != ""}
	a.Replicas, a.Leaving, a.Revision = refs(cmp.Or(args["on"], "1")), refs(args["leaving"]), uint64(atoi(args["revision"]))
	a.InitialVoters = a.Replicas
	if old := s.Streams[id]; old != nil && args["revision"] == "" {
		a.Revision = old.Revision + 1
	}
	name := cmp.Or(args["name"], fmt.Sprint("S", id))
	a.Config = &jsapi.StreamConfig{Name: name, Subjects: []string{cmp.Or(args["subject"], name)}, MaxBytes: atoi(args["bytes"]), Replicas: len(a.Replicas)}
	if args["memory"] != "" {
		a.Config.Storage = jsapi.MemoryStorage
	}
	return a
}

func (s *script) describe(out *strings.Builder) {
	for _, id := range slices.Sorted(maps.Keys(s.Streams)) {
		a := s.Streams[id]
		fmt.Fprintf(out, "%d: %s > %s, revision %d", id, a.Account, a.Config.Name, a.Revision)
		for i, list := range [][]ReplicaRef{a.Replicas, a.Leaving, a.Left} {
			if len(list) > 0 {
				out.WriteString([]string{", on", ", leaving", ", left"}[i])
			}
			for _, c := range list {
				fmt.Fprint(out, " ", c.Server)
			}
		}
		if a.Deleted {
			out.WriteString(", deleted")
		}
		if a.Aside != "" {
			out.WriteString(", set aside: " + a.Aside)
		}
		out.WriteString("\n")
	}
}
