package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
)

func consumerWithDeadLetter(name, to, description string) string {
	return fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"explicit","description":%q,"metadata":{"dunlin.dead_letter":%q}}}`, name, description, to)
}

func streamWithDeadLetter(name, to, description string) string {
	return fmt.Sprintf(`{"name":%q,"storage":"memory","description":%q,"metadata":{"dunlin.dead_letter":%q}}`, name, description, to)
}

// wantRefusal makes an API call and expects an error that contains refusal, or success if that is "".
func wantRefusal(t *testing.T, nc *nats.Conn, subj, body, refusal string) {
	t.Helper()
	got := string((&controlUser{t: t, nc: nc}).request(subj, body).Data)
	if strings.Contains(got, `"error"`) != (refusal != "") || !strings.Contains(got, refusal) {
		t.Errorf("%s %s: got %s, expected the refusal %q", subj, body, got, refusal)
	}
}

const deadLetterDenied = "permissions violation"

func TestDeadLetterNeedsPublishPermission(t *testing.T) {
	t.Parallel()
	inEachTopology(t, func(t *testing.T, _, other *testkit.Server) {
		boss, ann := testkit.ConnectAs(t, other, "a"), testkit.ConnectAs(t, other, "ann")
		for _, kind := range []struct {
			create, update string
			config         func(name, to, description string) string
		}{
			{"$JS.API.CONSUMER.CREATE.S.x", "$JS.API.CONSUMER.DURABLE.CREATE.S.x", consumerWithDeadLetter},
			{"$JS.API.STREAM.CREATE.x", "$JS.API.STREAM.UPDATE.x", streamWithDeadLetter},
		} {
			wantRefusal(t, boss, kind.create, kind.config("x", "$JS.API.STREAM.DELETE.S", ""), "reserved")
			wantRefusal(t, ann, kind.create, kind.config("x", "theirs", ""), deadLetterDenied)
			wantRefusal(t, ann, kind.create, kind.config("x", "theirs", "")+"{}", "error")
			wantRefusal(t, ann, kind.create, kind.config("x", "mine.mapped", ""), deadLetterDenied)
			wantRefusal(t, ann, kind.create, kind.config("x", "mine.dead", ""), "")
			wantRefusal(t, ann, kind.update, kind.config("x", "theirs", ""), deadLetterDenied)
			wantRefusal(t, boss, kind.update, kind.config("x", "theirs", ""), "")
			// What exists already can be repeated and updated.
			wantRefusal(t, ann, kind.create, kind.config("x", "theirs", ""), "")
			wantRefusal(t, ann, kind.update, kind.config("x", "theirs", "changed"), "")
		}
		wantRefusal(t, ann, "$JS.API.STREAM.RESTORE.y", `{"config":`+streamWithDeadLetter("y", "theirs", "")+`}`, deadLetterDenied)
		// A user of another account may publish nothing here.
		stranger := testkit.ConnectAs(t, other, "c")
		wantRefusal(t, stranger, "A.API.CONSUMER.CREATE.S.y", consumerWithDeadLetter("y", "theirs", ""), deadLetterDenied)
		wantRefusal(t, stranger, "A.API.CONSUMER.CREATE.S.y", consumerWithDeadLetter("y", "", ""), "")
	})
}

// TestDeadLetterNeedsPermissionOfLeafNode: the hub does not know the users of a leaf node, only what it may send.
func TestDeadLetterNeedsPermissionOfLeafNode(t *testing.T) {
	t.Parallel()
	home := testkit.StartFromConfig(t, "home", controlAccounts+testkit.JetStreamBlock(t)+`leafnodes { listen: "127.0.0.1:-1" }`)
	edge := testkit.StartFromConfig(t, "edge", fmt.Sprintf(`leafnodes { remotes: [{url: "nats://site:site@%s"}] }`, home.LeafNodeAddr()))
	createStreamS(t, edge)
	nc := testkit.ConnectAs(t, edge, "a")
	wantRefusal(t, nc, "$JS.API.CONSUMER.CREATE.S.x", consumerWithDeadLetter("x", "secret.dead", ""), deadLetterDenied)
	wantRefusal(t, nc, "$JS.API.CONSUMER.CREATE.S.x", consumerWithDeadLetter("x", "open.dead", ""), "")
}

// TestDeadLetterIsCheckedInEachRequest: consecutive messages to one subject usually skip the checks.
func TestDeadLetterIsCheckedInEachRequest(t *testing.T) {
	t.Parallel()
	s := testkit.StartFromConfig(t, "home", controlAccounts+testkit.JetStreamBlock(t))
	createStreamS(t, s)
	ann := testkit.Join(t, s.Address(), `"user":"ann","pass":"ann"`)
	var requests string
	for _, to := range []string{"mine.1", "mine.2", "mine.3", "mine.4", "theirs"} {
		body := consumerWithDeadLetter("x", to, "")
		requests += fmt.Sprintf("PUB $JS.API.CONSUMER.CREATE.S.x %d\r\n%s\r\n", len(body), body)
	}
	ann.Send("%s", requests)
	ann.Sync()
	wantRefusal(t, testkit.ConnectAs(t, s, "ann"), "$JS.API.CONSUMER.CREATE.S.x", consumerWithDeadLetter("x", "theirs", ""), deadLetterDenied)
}
