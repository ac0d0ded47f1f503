package broker_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dunlin/internal/testkit"
)

// withoutRow are the fields and headers that need no row in the matrix, by their reason.
var withoutRow = map[string]string{
	"a name, a description or a choice, and not a subject": `
		StreamConfig.Name StreamConfig.Description Placement.Cluster Placement.Tags Placement.Preferred
		ConsumerConfig.Durable ConsumerConfig.Name ConsumerConfig.Description ConsumerConfig.SampleFrequency ConsumerConfig.DeliverGroup
		ConsumerConfig.PriorityGroups PullRequest.Group PullRequest.ID UnpinRequest.Group PeerRequest.Peer ServerPeerRequest.Server
		ServerPeerRequest.Peer StreamMoveRequest.Server StreamMoveRequest.Cluster StreamMoveRequest.Domain StreamMoveRequest.Tags
		Nats-Msg-Id Nats-Expected-Stream Nats-Expected-Last-Sequence Nats-Expected-Last-Subject-Sequence Nats-Expected-Last-Msg-Id Nats-TTL
		Nats-Incr Nats-Batch-Id Nats-Batch-Sequence Nats-Batch-Commit Nats-Schedule Nats-Schedule-TTL Nats-Schedule-Rollup
		Nats-Schedule-Time-Zone Nats-Schedule-Next Nats-Required-Api-Level Nats-Stream-Identity Nats-Trace-Only Nats-Trace-Hop
		Nats-Trace-Origin-Account dunlin.order_by`,
	"its keys count one by one":                                      `StreamConfig.Metadata ConsumerConfig.Metadata`,
	"notes of dunlin migrate, in which no server looks for subjects": `dunlin.held dunlin.copy`,
	"selects among what the call gives access to anyway": `
		ConsumerConfig.FilterSubject ConsumerConfig.FilterSubjects MsgGetRequest.LastFor MsgGetRequest.NextFor MsgGetRequest.NextOf
		MsgGetRequest.MultiLast PurgeRequest.Filter StreamInfoRequest.SubjectsFilter StreamsRequest.Subject Republish.Source
		SubjectTransform.Source`,
	"only changes subjects within the user's own stream": `SubjectTransform.Destination StreamState.Subjects`,
	"a user who may configure a stream may make it store any subject that no other stream stores": `
		StreamConfig.Subjects SourceConsumer.DeliverSubject`,
	"only reveals a sequence of the stream":                         `Nats-Expected-Last-Subject-Sequence-Subject`,
	"a stream with allow_rollup_hdrs lets every publisher purge it": `Nats-Rollup`,
	"written by the server, which publishes nothing because of it": `
		Nats-Counter-Sources Nats-Marker-Reason Nats-Stream-Source Nats-Stream Nats-Subject Nats-Sequence Nats-Time-Stamp Nats-Last-Sequence
		Nats-Num-Pending Nats-UpTo-Sequence Nats-Msg-Size Nats-Pending-Messages Nats-Pending-Bytes Nats-Pin-Id Nats-Last-Consumer
		Nats-Last-Stream Dunlin-Dead-Reason Dunlin-Dead-Subject Dunlin-Dead-Stream Dunlin-Dead-Consumer Dunlin-Dead-Sequence
		Dunlin-Dead-Deliveries`,
	"a mirror only answers at flow control subjects and inboxes; see TestMirrorAnswersOnlyFlowControl": `Nats-Consumer-Stalled`,
}

// TestEverySubjectOfARequestHasARow: any text in a request may be a subject. So each one needs a way in the matrix that
// covers it, or a reason why it needs none.
func TestEverySubjectOfARequestHasARow(t *testing.T) {
	explained := map[string]bool{}
	for _, w := range ways {
		for _, name := range strings.Fields(w.covers) {
			explained[name] = true
		}
	}
	for _, names := range withoutRow {
		for _, name := range strings.Fields(names) {
			explained[name] = true
		}
	}
	for name := range textsOfRequests(t) {
		if !explained[name] {
			t.Errorf("%s: if a server publishes to it or reads it, add it to jsapi.Destinations or Rights.checkHeader, and to ways; otherwise to withoutRow", name)
		}
		delete(explained, name)
	}
	for name := range explained {
		t.Errorf("%s is listed, but no request has it", name)
	}
}

// headerOrKey matches the name of a header field, or a key of metadata that Dunlin acts on.
var headerOrKey = regexp.MustCompile(`^"((Nats|Dunlin)(-[A-Za-z]+)+|dunlin\.\w+)"$`)

// textsOfRequests reads the source of the formats. It returns the fields with text in all types named ...Request and in
// the types that they contain, and the known headers and keys.
func textsOfRequests(t *testing.T) map[string]bool {
	found, types := map[string]bool{}, map[string]ast.Expr{}
	for _, pkg := range []string{"jsapi", "wire"} {
		for _, file := range testkit.Must[[]string](t)(filepath.Glob("../../proto/" + pkg + "/*.go")) {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			ast.Inspect(testkit.Must[*ast.File](t)(parser.ParseFile(token.NewFileSet(), file, nil, 0)), func(n ast.Node) bool {
				if spec, ok := n.(*ast.TypeSpec); ok && pkg == "jsapi" {
					types[spec.Name.Name] = spec.Type
				} else if text, ok := n.(*ast.BasicLit); ok && headerOrKey.MatchString(text.Value) {
					found[strings.Trim(text.Value, `"`)] = true
				}
				return true
			})
		}
	}
	for name, typ := range types {
		if strings.HasSuffix(name, "Request") {
			findTexts(types, name, typ, found)
		}
	}
	return found
}

// findTexts adds the fields with text in typ to found. name is that of typ if it is a struct, or else of its field.
func findTexts(types map[string]ast.Expr, name string, typ ast.Expr, found map[string]bool) {
	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			field := name
			for _, id := range n.Names {
				field += "." + id.Name
			}
			findTexts(types, field, n.Type, found)
			return false
		case *ast.Ident:
			if _, isStruct := types[n.Name].(*ast.StructType); isStruct {
				findTexts(types, n.Name, types[n.Name], found)
			} else if types[n.Name] != nil {
				findTexts(types, name, types[n.Name], found)
			} else if n.Name == "string" || n.Name == "byte" || n.Name == "any" {
				found[name] = true
			}
		}
		return true
	})
}
