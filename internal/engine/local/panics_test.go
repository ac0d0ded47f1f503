package local_test

import (
	"slices"
	"testing"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/local"
)

func TestPanicOfAHandlerCostsOneRequest(t *testing.T) {
	group, a := task.NewGroup("test"), account.New("A")
	group.ExpectPanics()
	service, requester := local.New(a, group, "", 1), local.New(a, group, "", 2)
	service.Subscribe("service", "", func(m *local.Msg) { m.Respond(nil, []byte{m.Payload[0]}) })
	var got []string
	requester.Subscribe("reply", "", func(m *local.Msg) { got = append(got, string(m.Payload)) })
	for _, payload := range []string{"a", "", "b"} {
		requester.Publish("service", "reply", nil, []byte(payload))
	}
	group.Wait()
	if !slices.Equal(got, []string{"a", "b"}) || group.Panics()["request"] != 1 {
		t.Errorf("responses %q, panics %v", got, group.Panics())
	}
}
