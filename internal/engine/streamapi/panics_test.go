package streamapi_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// undescribable is a client whose description for an audit event panics.
type undescribable struct{ sublist.Sink }

func (undescribable) RequestInfo([]byte, broker.Detail, string) []byte { panic("no description") }

func TestPanicInACallIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.Requests = 2 })
		defer s.Stop()
		s.Tasks.ExpectPanics()
		s.Client.Subscribe(jsapi.SubjectAPIAudit, "", func(*local.Msg) {})
		responses := make(chan string, 1)
		s.Client.Subscribe("reply", "", func(m *local.Msg) { responses <- string(m.Payload) })
		pub := broker.New(s.Account, 1)
		pub.Origin, pub.MayControl = undescribable{}, true
		for range 3 { // more than may be open at a time
			var m wire.Msg
			m.Compose(nil, []byte("$JS.API.STREAM.NAMES"), []byte("reply"), nil, nil)
			pub.Publish(&m, pub.Lookup(m.Subject), false)
			pub.FlushAll()
			if got := <-responses; !strings.Contains(got, `"code":500`) || !strings.Contains(got, "internal error") {
				t.Fatalf("the response is %s", got)
			}
		}
		s.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
		if got := s.Tasks.Panics(); got["request"] != 3 {
			t.Errorf("counted %v", got)
		}
	})
}
