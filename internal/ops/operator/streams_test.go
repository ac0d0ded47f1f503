package operator_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/servertest"
)

// TestAccountStreams: an account can have the streams that its JWT allows, with or without tiers, even after a restart.
func TestAccountStreams(t *testing.T) {
	testkit.NothingLeft(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	op := testkit.NewOperator(t, nil)
	plain, tiered, none := op.Account("PLAIN"), op.Account("TIERED"), op.Account("NONE")
	plain.Claims.Limits.JetStreamLimits = jwt.JetStreamLimits{DiskStorage: 4096, MemoryStorage: -1, Streams: 1, Consumer: -1}
	tiered.Claims.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R1": {DiskStorage: 4096, Streams: -1, Consumer: -1}}
	o := testkit.OperatorOptions(op, plain, tiered, none)
	o.JetStream, o.StoreDir = true, t.TempDir()
	s := testkit.Start(t, o)
	of := func(a *testkit.Tenant) jetstream.JetStream {
		js, err := jetstream.New(testkit.Connect(t, s, a.User("x", nil).Option()))
		if err != nil {
			t.Fatal(err)
		}
		return js
	}
	create := func(js jetstream.JetStream, name string, bytes int64, replicas int) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, MaxBytes: bytes, Replicas: replicas})
		return err
	}
	code := func(err error) jetstream.ErrorCode {
		var api *jetstream.APIError
		if errors.As(err, &api) {
			return api.ErrorCode
		}
		return 0
	}
	js := of(plain)
	if err := create(js, "A", 1024, 1); err != nil {
		t.Error("within the limits:", err)
	}
	if err := create(js, "B", 1024, 1); code(err) != 10027 {
		t.Error("a second stream:", err)
	}
	js = of(tiered)
	if err := create(js, "A", 3072, 1); err != nil {
		t.Error("within the tier:", err)
	}
	if err := create(js, "B", 2048, 1); code(err) != 10047 {
		t.Error("more than the tier allows:", err)
	}
	if err := create(js, "C", 1024, 3); code(err) != 10120 {
		t.Error("a tier that the account does not have:", err)
	}
	info, err := js.AccountInfo(ctx)
	if err != nil || info.Tiers["R1"].Streams != 1 || info.Tiers["R1"].Limits.MaxStore != 4096 {
		t.Errorf("the account gets %+v, %v", info, err)
	}
	if _, err := of(none).AccountInfo(ctx); err == nil {
		t.Error("an account without JetStream has some")
	}
	if _, err := js.Publish(ctx, "A", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	s.Shutdown()
	s = testkit.Start(t, o)
	st, err := of(tiered).Stream(ctx, "A")
	if err != nil {
		t.Fatal("after a restart:", err)
	}
	if m, err := st.GetMsg(ctx, 1); err != nil || string(m.Data) != "kept" {
		t.Error("after a restart:", err)
	}
}

// TestAccountStreamsOfACluster: the first client of an account can create a stream at once, on any server.
func TestAccountStreamsOfACluster(t *testing.T) {
	testkit.NothingLeft(t)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	op := testkit.NewOperator(t, nil)
	sys := op.Account("SYS")
	var accounts []*testkit.Tenant
	for _, name := range []string{"A", "B", "C"} {
		a := op.Account(name)
		a.Claims.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R3": {DiskStorage: -1, Streams: -1, Consumer: -1}}
		accounts = append(accounts, a)
	}
	o := testkit.OperatorOptions(op, append(accounts, sys)...)
	o.SystemAccount = sys.ID
	servers := servertest.RunCluster(t, o)
	for i, a := range accounts {
		nc, err := nats.Connect(servers[i].ClientURL(), a.User("x", nil).Option())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3}); err != nil {
			t.Fatalf("by the first client of account %d, after %s: %v", i, time.Since(began), err)
		}
		if _, err := js.Publish(ctx, "s", nil); err != nil {
			t.Error(err)
		}
	}
}
