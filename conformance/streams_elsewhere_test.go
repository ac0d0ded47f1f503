package conformance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// withStreams is the configuration of all nodes in a cluster whose streams are on nats-server. Dunlin warns that it has
// no streams in a cluster.
const withStreams = "jetstream { store_dir: js, max_mem: 64MB, max_file: 256MB }"

// TestStreamsOfOtherServers: clients of Dunlin use streams on nats-server, in the same cluster or in another one. So
// Dunlin nodes can join a cluster with streams.
func TestStreamsOfOtherServers(t *testing.T) {
	kinds := []composition{"nnnd", "nnn/dd"}
	if *real || *update {
		kinds = []composition{"nnnn", "nnn/nn"}
	}
	over(t, kinds, func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{node: withStreams, seedAll: true})
		at := len(c.nodes) - 1
		js := streamsAt(t, c, at)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, replicas := range []int{1, 3} {
			usesStream(t, ctx, js, jetstream.StreamConfig{Name: fmt.Sprint("S", replicas), Subjects: []string{fmt.Sprintf("s%d.>", replicas)}, Replicas: replicas})
		}
		usesValues(t, ctx, js)
	})
}

// TestStreamsOfOtherServersByDomain does the same in an account other than the default one, with clients that name the
// domain.
func TestStreamsOfOtherServersByDomain(t *testing.T) {
	kinds := []composition{"nnnd"}
	if *real || *update {
		kinds = []composition{"nnnn"}
	}
	over(t, kinds, func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{node: streamsAndSystem, seedAll: true, user: "a:a"})
		placesThree(t, streamsAt(t, c, 3))
		js, err := jetstream.NewWithDomain(c.dial(3), "hub")
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		usesStream(t, ctx, js, jetstream.StreamConfig{Name: "S1", Subjects: []string{"s1.>"}})
		usesValues(t, ctx, js)
		other, err := jetstream.New(dial(t, c.nodes[3], nats.UserInfo("b", "b")))
		must(t, err)
		if _, err := other.AccountInfo(ctx); err == nil {
			t.Error("an account without streams has some")
		}
	})
}

// TestStreamsForOtherClusters: a cluster with a single server has streams, and clients of another cluster, which may be
// nats-server's, use them. Messages arrive with their original subject and can be acknowledged, even while
// subscriptions are still spreading.
func TestStreamsForOtherClusters(t *testing.T) {
	over(t, []composition{"dn", "dd"}, func(t *testing.T, kinds composition) {
		nodes := joined(t, kinds, func(i int) string {
			if i == 0 {
				return withStreams
			}
			return ""
		})
		known(t, dial(t, nodes[0]), dial(t, nodes[1]))
		near, err := jetstream.New(dial(t, nodes[0]))
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		within(t, formed, "the server leads", func() bool {
			_, err := near.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}})
			return err == nil
		})
		_, err = near.Publish(ctx, "s.x", []byte("1"))
		must(t, err)
		js, err := jetstream.New(dial(t, nodes[1]))
		must(t, err)
		var c jetstream.Consumer
		within(t, formed, "the other cluster reaches the stream", func() bool {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			c, err = js.CreateOrUpdateConsumer(brief, "S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second})
			return err == nil
		})
		within(t, formed, "the message comes, and its acknowledgement goes", func() bool {
			all, err := near.Conn().SubscribeSync(">") // now any reply subject may be new to the other cluster
			must(t, err)
			must(t, near.Conn().Flush())
			defer func() { must(t, all.Unsubscribe()) }()
			m, err := c.Next(jetstream.FetchMaxWait(time.Second))
			if err != nil {
				return false
			}
			if m.Subject() != "s.x" {
				t.Fatalf("the message came as %s, to be answered at %s", m.Subject(), m.Reply())
			}
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return m.DoubleAck(brief) == nil
		})
	})
}

// TestStreamsBesideOtherServers: Dunlin nodes have replicated streams, together with a nats-server and a Dunlin of the
// last release, which have none. Clients of both use the streams. The two servers see no additional connections.
func TestStreamsBesideOtherServers(t *testing.T) {
	t.Parallel()
	if *real || *update {
		t.Skip("it is about streams of Dunlin")
	}
	c := serveCluster(t, "dddno", setup{dunlin: withStreams, seedAll: true})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for node, name := range map[int]string{3: "N", 4: "O"} {
		js := streamsAt(t, c, node)
		usesStream(t, ctx, js, jetstream.StreamConfig{Name: name, Subjects: []string{"s" + name + ".>"}, Replicas: 3})
		if got, want := len(routesOf(t, c.nodes[node])), 4*4; got != want {
			t.Errorf("node %d has %d connections to others, want %d", node, got, want)
		}
	}
}

// streamsAt returns a client of a node once it can reach streams.
func streamsAt(t *testing.T, c *cluster, node int) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(c.dial(node))
	must(t, err)
	within(t, formed, "the servers of the streams have a leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err == nil
	})
	return js
}

// placesThree waits until a stream can have three replicas. The first leader may not know all servers yet.
func placesThree(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	places(t, js, 3, nil)
}

// places waits until a stream with this number of replicas and this placement can be created.
func places(t *testing.T, js jetstream.JetStream, replicas int, where *jetstream.Placement) {
	t.Helper()
	within(t, formed, fmt.Sprintf("a stream has %d replicas", replicas), func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "READY", Subjects: []string{"ready"}, Replicas: replicas, Placement: where})
		return err == nil && js.DeleteStream(ctx, "READY") == nil
	})
}

// TestStreamsWhileAServerMoves: Dunlin replaces a server that had a replica. Its clients find the stream unchanged, and
// continue.
func TestStreamsWhileAServerMoves(t *testing.T) {
	t.Parallel()
	c := serveCluster(t, "nnnn", setup{node: withStreams, seedAll: true})
	js := streamsAt(t, c, 3)
	placesThree(t, js)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Replicas: 3})
	must(t, err)
	publish := func(js jetstream.JetStream, text string) {
		within(t, formed, text+" is stored", func() bool {
			_, err := js.Publish(t.Context(), "s."+text, nil, jetstream.WithMsgID(text))
			return err == nil
		})
	}
	publish(js, "before")
	c.nodes[3].Stop()
	// With the old name, the others would assign consumers to it, because they identify servers by name.
	c.nodes[3].config.Text = strings.Replace(c.nodes[3].config.Text, "server_name: N3", "server_name: N4", 1)
	c.replace(3, 'd')
	js = streamsAt(t, c, 3)
	publish(js, "after")
	var messages jetstream.ConsumeContext
	got := make(chan string, 10)
	within(t, formed, "the stream has a consumer", func() bool {
		c, err := js.OrderedConsumer(t.Context(), "S", jetstream.OrderedConsumerConfig{})
		if err != nil {
			return false
		}
		messages, err = c.Consume(func(m jetstream.Msg) { got <- m.Subject() })
		return err == nil
	})
	defer messages.Stop()
	for _, want := range []string{"s.before", "s.after"} {
		if subject := receive(t, got, want); subject != want {
			t.Errorf("got %s, want %s", subject, want)
		}
	}
}

// taken reports whether an acknowledgement has arrived. Another cluster may receive a message before it knows where to
// send the acknowledgement. The message is then delivered again.
func taken(t *testing.T, err error) bool {
	t.Helper()
	if errors.Is(err, nats.ErrNoResponders) {
		return false
	}
	must(t, err)
	return true
}

// usesStream publishes, and reads in every way that clients support.
func usesStream(t *testing.T, ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) {
	t.Helper()
	const count = 200
	var stream jetstream.Stream
	var err error
	within(t, formed, "the streams' servers are known here", func() bool { // the subjects of their API arrive one by one
		stream, err = js.CreateStream(ctx, config)
		var refused *jetstream.APIError
		if errors.As(err, &refused) {
			const noLeader, noPeers = 10008, 10005 // the first leader may not know all servers yet
			return refused.ErrorCode != noLeader && refused.ErrorCode != noPeers
		}
		return !errors.Is(err, nats.ErrNoResponders)
	})
	must(t, err)
	subject := config.Subjects[0][:3] + "x"
	eventually(t, "the stream is known here", func() bool {
		_, err := js.Publish(ctx, subject, []byte("0"), jetstream.WithMsgID("first"))
		return err == nil
	})
	for i := 1; i < count; i++ {
		_, err := js.PublishAsync(subject, fmt.Append(nil, i))
		must(t, err)
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
		t.Fatal("not all messages were acknowledged")
	}
	// Until the other cluster knows the inbox, its messages to it are lost, and are delivered again later. That also
	// happens between nats-servers.
	work, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "work", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second})
	must(t, err)
	got := map[string]bool{}
	within(t, formed, "all messages are fetched and acknowledged", func() bool {
		batch, err := work.Fetch(count, jetstream.FetchMaxWait(time.Second))
		must(t, err)
		for m := range batch.Messages() {
			if m.Subject() != subject {
				t.Fatalf("a message of %s came as %s", subject, m.Subject())
			}
			if got[string(m.Data())] = true; len(got)%2 == 0 {
				taken(t, m.DoubleAck(ctx))
			} else {
				must(t, m.Ack())
			}
		}
		info, err := work.Info(ctx)
		return err == nil && len(got) == count && info.NumAckPending == 0 && info.AckFloor.Stream == count
	})
	ordered, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	must(t, err)
	messages, err := ordered.Messages()
	must(t, err)
	defer messages.Stop()
	for i := range count {
		m, err := messages.Next(jetstream.NextContext(ctx))
		must(t, err)
		if string(m.Data()) != fmt.Sprint(i) {
			t.Fatalf("in order, message %d is %q", i, m.Data())
		}
	}
	pushed := make(chan *nats.Msg, count)
	named := nats.APIPrefix(js.Options().APIPrefix)
	if domain := js.Options().Domain; domain != "" {
		named = nats.Domain(domain)
	}
	old, err := js.Conn().JetStream(named)
	must(t, err)
	sub, err := old.ChanQueueSubscribe(subject, "group", pushed, nats.ManualAck(), nats.AckExplicit(), nats.AckWait(time.Second))
	must(t, err)
	for clear(got); len(got) < count; {
		m := receive(t, pushed, "a message that is pushed")
		if taken(t, m.AckSync()) {
			got[string(m.Data)] = true
		}
	}
	must(t, sub.Unsubscribe())
}

// usesValues uses a key-value bucket and an object store.
func usesValues(t *testing.T, ctx context.Context, js jetstream.JetStream) {
	t.Helper()
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 3, Replicas: 3})
	must(t, err)
	watch, err := kv.WatchAll(ctx)
	must(t, err)
	if e := receive(t, watch.Updates(), "the end of what there is"); e != nil {
		t.Errorf("an empty bucket has %s", e.Key())
	}
	at, err := kv.PutString(ctx, "k", "one")
	must(t, err)
	_, err = kv.Update(ctx, "k", []byte("two"), at)
	must(t, err)
	if _, err := kv.Update(ctx, "k", []byte("three"), at); err == nil {
		t.Error("a value was replaced that had changed")
	}
	if e, err := kv.Get(ctx, "k"); err != nil || string(e.Value()) != "two" {
		t.Errorf("the value is %v, %v", e, err)
	}
	for _, want := range []string{"one", "two"} {
		if e := receive(t, watch.Updates(), "an update"); string(e.Value()) != want {
			t.Errorf("the watcher sees %q, want %q", e.Value(), want)
		}
	}
	must(t, watch.Stop())
	objects, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "O"})
	must(t, err)
	body := make([]byte, 1<<20)
	for i := range body {
		body[i] = byte(i * 7)
	}
	eventually(t, "the store is known here", func() bool {
		_, err := objects.PutBytes(ctx, "o", body)
		if !errors.Is(err, nats.ErrNoResponders) {
			must(t, err)
		}
		return err == nil
	})
	if back, err := objects.GetBytes(ctx, "o"); err != nil || string(back) != string(body) {
		t.Errorf("the object has %d bytes, %v", len(back), err)
	}
}
