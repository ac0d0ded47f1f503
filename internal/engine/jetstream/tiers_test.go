package jetstream_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// tier returns limits without any for storage.
func tier(consumers int) jsapi.AccountLimits {
	l := streamtest.Unlimited
	l.MaxConsumers = consumers
	return l
}

// TestConsumersCountInTheirOwnTier: watchers and other consumers with one replica do not use up those of R3.
func TestConsumersCountInTheirOwnTier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.Tiers = map[string]jsapi.AccountLimits{"R1": tier(2), "R3": tier(2)} })
		c.Create(sized("S", -1, 3))
		const created, tooMany = `"created"`, `"err_code":10026`
		for i, one := range []struct{ config, want string }{
			{`"durable_name":"c0"`, created},
			{`"durable_name":"c1","num_replicas":1`, created},
			{`"name":"c2"`, created},
			{`"name":"c3"`, tooMany},
			{`"durable_name":"c4","num_replicas":2`, created}, // there is no R2, so it counts with its stream
			{`"durable_name":"c5"`, tooMany},
			{`"name":"c6","direct":true,"deliver_subject":"mirror"`, created},
		} {
			c.Expect(fmt.Sprint("$JS.API.CONSUMER.CREATE.S.c", i), `{"stream_name":"S","config":{"inactive_threshold":3600000000000,`+one.config+`}}`, one.want)
		}
		for _, name := range []string{"X", "Y", "Z"} { // on different servers
			c.Create(sized(name, -1, 1))
			c.Expect("$JS.API.CONSUMER.CREATE."+name+".c", `{"stream_name":"`+name+`","config":{"durable_name":"c"}}`, created)
		}
		var info jsapi.AccountInfoResponse
		c.API("INFO", "", &info)
		if info.Tiers["R1"].Consumers != 5 || info.Tiers["R3"].Consumers != 2 || info.Consumers != 7 {
			t.Errorf("%s", jsapi.Encode(info))
		}
	})
}

// TestStreamsNeedStorageInTheirTier: a stream is refused where it could never store a message, and one that has lost
// its tier says so.
func TestStreamsNeedStorageInTheirTier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		none := tier(-1)
		none.MaxStorage, none.MaxMemory = 0, 0
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.Tiers = map[string]jsapi.AccountLimits{"R1": tier(-1), "R3": none} })
		c.Expect("$JS.API.STREAM.CREATE.S", sized("S", -1, 3), noStorage)
		c.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory","num_replicas":3}`, noMemory)
		c.Create(sized("S", -1, 1))
		c.Expect("$JS.API.STREAM.UPDATE.S", sized("S", -1, 3), noStorage)

		for _, s := range c.All() {
			if err := s.Engine.Enable(s.Account, &jsapi.AccountLimits{Tiers: map[string]jsapi.AccountLimits{"R3": tier(-1)}}); err != nil {
				t.Fatal(err)
			}
		}
		c.Expect("S", "x", `"err_code":10120`)
		var info jsapi.AccountInfoResponse
		if c.API("INFO", "", &info); info.Tiers["R1"].Streams != 1 {
			t.Errorf("%s", jsapi.Encode(info))
		}
		c.Expect("$JS.API.STREAM.UPDATE.S", sized("S", -1, 3), `"num_replicas":3`)
		c.Until("S", "x", `"seq":1`)
	})
}
