package streamapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

func streamWith(metadata string) string { return `{"name":"S","metadata":{` + metadata + `}}` }

func consumerWith(metadata string) string {
	return `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","metadata":{` + metadata + `}}}`
}

// wantAnswer makes an API call and expects an error that contains refusal, or success if that is "".
func wantAnswer(t *testing.T, call func(subj, body string) string, subj, body, refusal string) {
	t.Helper()
	if got := call("$JS.API."+subj, body); strings.Contains(got, `"error"`) != (refusal != "") || !strings.Contains(got, refusal) {
		t.Errorf("%s %s: got %.300s, expected the refusal %q", subj, body, got, refusal)
	}
}

// TestNoMetadataKeyIsSilentlyIgnored gives each key, and some misspellings, a nonsensical value on both kinds of objects.
// A setting is interpreted, so its value is refused; anything else is refused by its name. Only the marks of a migration,
// which the command interprets, may have any value.
func TestNoMetadataKeyIsSilentlyIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		call := func(subj, body string) string { return w.Call(subj, body) }
		for _, key := range slices.Concat(jsapi.StreamKeys, jsapi.ConsumerKeys, []string{"dunlin.deadletter", "Dunlin.dead_letter", "dunlin.order_by ", "dunlin."}) {
			refusal := func(known []string) string {
				switch {
				case !slices.Contains(known, key):
					return "has no effect"
				case key == jsapi.MetaHeld || key == jsapi.MetaCopy:
					return ""
				}
				return key + ` is \"no sense\"`
			}
			entry := fmt.Sprintf(`%q:"no sense"`, key)
			wantAnswer(t, call, "STREAM.CREATE.S", streamWith(entry), refusal(jsapi.StreamKeys))
			call("$JS.API.STREAM.DELETE.S", "")
			wantAnswer(t, call, "STREAM.CREATE.S", streamWith(`"dunlins":"are birds"`), "")
			wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(entry), refusal(jsapi.ConsumerKeys))
			wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(""), "")
			wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(entry), refusal(jsapi.ConsumerKeys))
			wantAnswer(t, call, "STREAM.UPDATE.S", streamWith(entry), refusal(jsapi.StreamKeys))
			call("$JS.API.STREAM.DELETE.S", "")
		}
	})
}

// TestStoredMetadataKeysKeepWorking: a migration brings any keys along, and afterwards applications can repeat their
// requests with them.
func TestStoredMetadataKeysKeepWorking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		call := func(subj, body string) string { return w.Call(subj, body) }
		const stray = `"dunlin.colour":"brown"`
		wantAnswer(t, call, "STREAM.CREATE.S", streamWith(stray+`,"dunlin.copy":"incomplete"`), "")
		wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(stray), "")
		wantAnswer(t, call, "STREAM.UPDATE.S", streamWith(stray), "")

		wantAnswer(t, call, "STREAM.CREATE.S", streamWith(stray), "")
		wantAnswer(t, call, "STREAM.UPDATE.S", streamWith(stray+`,"owner":"ann"`), "")
		wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(stray+`,"owner":"ann"`), "")
		wantAnswer(t, call, "STREAM.UPDATE.S", streamWith(stray+`,"dunlin.size":"small"`), "dunlin.size")
		wantAnswer(t, call, "CONSUMER.CREATE.S.c", consumerWith(stray+`,"dunlin.size":"small"`), "dunlin.size")
		wantAnswer(t, call, "STREAM.RESTORE.R", `{"config":{"name":"R","metadata":{`+stray+`}},"state":{}}`, "")
	})
}
