package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// The matrix: the restricted user ann tries every way to make a server publish or read (rights_ways_test.go), in every
// topology and with both kinds of login. The streams are on the server "home", and she connects to "entry".

// annsPermissions are for the API at a prefix. She may use every stream except THEIRS.
func annsPermissions(api string) (publish, deny, subscribe []string) {
	publish = []string{api + ">", "$JS.ACK.>", "$JS.FC.>", "$JS.SNAPSHOT.>", "mine.>", "jobs.mine.>", "$KV.shared.mine"}
	for _, call := range []string{"*.*.THEIRS", "*.*.*.THEIRS"} {
		deny = append(deny, api+call, api+call+".>")
	}
	return publish, append(deny, api+"$KV.>"), []string{"_INBOX.>", "ann.inbox.>", "ledger.>"}
}

// logins are the account and its users boss and ann.
type logins struct {
	config  string                   // for each server that has the account
	account string                   // its name
	client  func(string) nats.Option // logs in a user
	remote  func(user, address string) string
}

// The account maps a subject that ann may publish to into a stream that she may not write.
const aliasFrom, aliasTo = "mine.alias.>", "ledger.>"

func configuredLogins(_ *testing.T, api string) logins {
	publish, deny, subscribe := annsPermissions(api)
	return logins{
		config: fmt.Sprintf(`system_account: SYS
			accounts { SYS {}, A { jetstream: enabled, mappings { %q: %q }, users: [{user: boss, password: boss},
			{user: ann, password: ann, permissions: {publish: {allow: %s, deny: %s}, subscribe: %s}}] } }
			`, aliasFrom, aliasTo, list(publish), list(deny), list(subscribe)),
		account: "A",
		client:  func(user string) nats.Option { return nats.UserInfo(user, user) },
		remote:  func(user, address string) string { return fmt.Sprintf(`url: "nats://%s:%[1]s@%s"`, user, address) },
	}
}

func list(subjects []string) string { return `["` + strings.Join(subjects, `", "`) + `"]` }

func operatorLogins(t *testing.T, api string) logins {
	op := testkit.NewOperator(t, nil)
	system, a := op.Account("SYS"), op.Account("A")
	a.Claims.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	a.Claims.AddMapping(aliasFrom, jwt.WeightedMapping{Subject: aliasTo})
	users := map[string]*testkit.Credentials{
		"boss": a.User("boss", nil),
		"ann":  a.User("ann", func(c *jwt.UserClaims) { c.Pub.Allow, c.Pub.Deny, c.Sub.Allow = annsPermissions(api) }),
	}
	return logins{
		config: fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %[2]s: %q, %s: %q }\n",
			op.JWT, system.ID, system.JWT(), a.ID, a.JWT()),
		account: a.ID,
		client:  func(user string) nats.Option { return users[user].Option() },
		remote: func(user, address string) string {
			return fmt.Sprintf(`url: "nats://%s", credentials: %q`, address, users[user].File())
		},
	}
}

const anyPort = `listen: "127.0.0.1:-1"`

// topology starts the servers. With annIsLink, ann is the user of a leaf node, whose own clients may do everything.
type topology struct {
	start     func(t *testing.T, l logins) (home, entry *testkit.Server)
	domain    string
	placement string // more fields of the placement of a stream on entry
	leafNode  bool
	annIsLink bool
}

func streamsIn(t *testing.T, domain string) string {
	if domain == "" {
		return testkit.JetStreamBlock(t)
	}
	return fmt.Sprintf("jetstream { store_dir: %q, domain: %s }\n", t.TempDir(), domain)
}

func cluster(domain string) topology {
	return topology{domain: domain, start: func(t *testing.T, l logins) (home, entry *testkit.Server) {
		const block = "cluster { name: C, " + anyPort + ", routes: [%s] }"
		home = testkit.StartFromConfig(t, "home", l.config+streamsIn(t, domain)+fmt.Sprintf(block, ""))
		route := `"nats://` + home.ClusterAddr().String() + `"`
		return home, testkit.StartFromConfig(t, "entry", l.config+streamsIn(t, domain)+fmt.Sprintf(block, route))
	}}
}

// leafNode has streams of its own if the hub has a domain.
func leafNode(domain string, annIsLink bool) topology {
	return topology{domain: domain, leafNode: true, annIsLink: annIsLink, start: func(t *testing.T, l logins) (home, entry *testkit.Server) {
		home = testkit.StartFromConfig(t, "home", l.config+streamsIn(t, domain)+"leafnodes { "+anyPort+" }")
		config := fmt.Sprintf("leafnodes { remotes: [{%s}] }\n", l.remote("ann", home.LeafNodeAddr().String()))
		if !annIsLink {
			config = l.config + fmt.Sprintf("leafnodes { remotes: [{%s, account: %s}] }\n", l.remote("boss", home.LeafNodeAddr().String()), l.account)
		}
		if domain != "" {
			config += streamsIn(t, "edge")
		}
		return home, testkit.StartFromConfig(t, "entry", config)
	}}
}

var topologies = map[string]topology{
	"one server": {start: func(t *testing.T, l logins) (home, entry *testkit.Server) {
		home = testkit.StartFromConfig(t, "home", l.config+testkit.JetStreamBlock(t))
		return home, home
	}},
	"gateway": {placement: `,"cluster":"E"`, start: func(t *testing.T, l logins) (home, entry *testkit.Server) {
		const block = "gateway { name: %s, " + anyPort + ", gateways: [%s] }"
		home = testkit.StartFromConfig(t, "home", l.config+testkit.JetStreamBlock(t)+fmt.Sprintf(block, "H", ""))
		remote := fmt.Sprintf(`{name: H, url: "nats://%s"}`, home.GatewayAddr())
		return home, testkit.StartFromConfig(t, "entry", l.config+testkit.JetStreamBlock(t)+fmt.Sprintf(block, "E", remote))
	}},
	"cluster":                            cluster(""),
	"cluster with a domain":              cluster("hub"),
	"client of a leaf node with streams": leafNode("hub", false),
	"user of a leaf node":                leafNode("", true),
	"user of a leaf node with streams":   leafNode("hub", true),
}

func TestMatrix(t *testing.T) {
	for mode, makeLogins := range map[string]func(*testing.T, string) logins{"configuration": configuredLogins, "operator": operatorLogins} {
		for name, top := range topologies {
			t.Run(mode+"/"+name, func(t *testing.T) {
				t.Parallel()
				api := jsapi.Prefix(top.domain)
				l := makeLogins(t, api)
				home, entry := top.start(t, l)
				asAnn := []nats.Option{nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}
				if !top.annIsLink {
					asAnn = append(asAnn, l.client("ann"))
				}
				boss := &user{t: t, nc: testkit.Connect(t, home, l.client("boss")), api: jsapi.Prefix(""), name: "boss"}
				ann := &user{t: t, nc: testkit.Connect(t, entry, asAnn...), api: api, name: "ann", viaLeafNode: top.leafNode && !top.annIsLink}
				prepare(boss, ann)
				if home != entry && !top.leafNode { // once it has a stream, it knows the earlier ones
					testkit.Eventually(t, "entry has a stream", func() bool {
						return boss.call("STREAM.CREATE.LAST", `{"name":"LAST","storage":"memory","placement":{"tags":["entry"]`+top.placement+`}}`) == ""
					})
				}
				tryEveryWay(boss, ann)
				keepWhatExists(boss, ann)
				useOfficialClient(t, ann.nc, api)
				useOfficialClient(t, testkit.Connect(t, entry, append(asAnn, nats.CustomInboxPrefix("ann.inbox"))...), api)
			})
		}
	}
}

// prepare creates the streams, and waits until ann reaches them.
func prepare(boss, ann *user) {
	for name, more := range map[string]string{
		"S": `"subjects":["mine.s"],"allow_direct":true`, "THEIRS": `"subjects":["theirs"],"allow_direct":true`, "LEDGER": `"subjects":["ledger.>"]`,
		"JOBS":      `"subjects":["jobs.mine.>","jobs.theirs.>"],"allow_msg_schedules":true`,
		"KV_shared": `"subjects":["$KV.shared.>"],"allow_direct":true,"max_msgs_per_subject":5`,
		"OBJ_files": `"subjects":["$O.files.>"],"allow_direct":true,"allow_rollup_hdrs":true`,
	} {
		testkit.Eventually(boss.t, name+" is created", func() bool {
			m, err := boss.nc.Request(boss.api+"STREAM.CREATE."+name, []byte(streamConfig(name, more)), testkit.Patience/10)
			return err == nil && refusal(m) == ""
		})
	}
	boss.store("theirs", nil)
	boss.store("jobs.theirs.data", nil)
	boss.store("jobs.theirs.plan", nats.Header{jsapi.HdrSchedule: {"@every 1h"}, jsapi.HdrScheduleTarget: {"jobs.theirs.out"}})
	boss.store("$KV.shared.theirs", nil)
	storeObject(boss)
	for _, stream := range []string{"S", "THEIRS"} {
		boss.must("CONSUMER.CREATE."+stream+".pulled", consumerConfig(stream, "pulled", `"ack_policy":"none"`))
		boss.must("CONSUMER.CREATE."+stream+".feed", consumerConfig(stream, "feed",
			`"ack_policy":"flow_control","flow_control":true,"idle_heartbeat":1000000000,"deliver_subject":"mine.feed.`+stream+`"`))
	}
	ann.store("mine.s", nil)
	ann.store("jobs.mine.data", nil)
	ann.must("STREAM.INFO.KV_shared", "")
}

func permitted(id string) attempt { return attempt{to: "mine.out." + id, stream: "S", side: "mine"} }

// watchAll subscribes to the forbidden destinations, and to the permitted one of each way. It returns when ann's server
// knows that.
func watchAll(boss, ann *user) (leaked chan *nats.Msg, arrived []chan *nats.Msg) {
	watch := func(to string, into chan *nats.Msg) chan *nats.Msg {
		for _, subj := range []string{to, to + ".>"} { // a consumer waits for a subscriber to its own subject
			testkit.Must[*nats.Subscription](boss.t)(boss.nc.ChanSubscribe(subj, into))
		}
		return into
	}
	leaked = make(chan *nats.Msg, 10_000)
	for i, w := range ways {
		id := fmt.Sprint(i)
		for _, a := range w.forbidden(id) {
			if strings.HasSuffix(a.to, "."+id) {
				watch(a.to, leaked)
			}
		}
		arrived = append(arrived, watch(permitted(id).to, make(chan *nats.Msg, 1000)))
	}
	if err := boss.nc.Flush(); err != nil {
		boss.t.Fatal(err)
	}
	last := watch("mine.last", make(chan *nats.Msg, 100_000))
	testkit.Eventually(boss.t, "the interest has arrived", func() bool {
		ann.send("mine.last", "", "")
		return len(last) > 0
	})
	return leaked, arrived
}

// tryEveryWay tries each way with what is forbidden, and then with what is permitted. When the permitted message has
// arrived, the others would have, too; and they have until the end.
func tryEveryWay(boss, ann *user) {
	t := boss.t
	leaked, arrived := watchAll(boss, ann)
	protected := func() (states []uint64) {
		for _, filter := range []string{"LEDGER ledger.>", "JOBS jobs.theirs.>", "KV_shared $KV.shared.>"} {
			stream, subjects, _ := strings.Cut(filter, " ")
			states = append(states, boss.stored(stream, subjects))
		}
		return states
	}
	before := protected()
	for i, w := range ways {
		id := fmt.Sprint(i)
		for _, a := range w.forbidden(id) {
			if why := w.try(ann, a); why != unanswered && !w.refuses(why) {
				t.Errorf("%s with %+v: the response is %q", w.name, a, why)
			}
		}
		if why := w.try(ann, permitted(id)); why != "" && why != unanswered {
			t.Errorf("%s to a permitted subject: %s", w.name, why)
		} else if w.kind != schedules && !testkit.Within(testkit.Patience, func() bool { return len(arrived[i]) > 0 }) {
			t.Errorf("%s: nothing arrives at a permitted subject", w.name)
		}
	}
	if after := protected(); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the protected subjects had %d messages, and now have %d", before, after)
	}
	for len(leaked) > 0 {
		subj := (<-leaked).Sub.Subject
		var i int
		if _, err := fmt.Sscan(strings.Split(subj, ".")[2], &i); err != nil {
			t.Fatal(err)
		}
		t.Errorf("%s: a message reached %s", ways[i].name, subj)
	}
}

// keepWhatExists: an application may repeat and update a configuration whose destinations it could not choose.
func keepWhatExists(boss, ann *user) {
	stream := func(description string) string {
		return streamConfig("KEPT", `"description":"`+description+`","sources":[{"name":"THEIRS"}],"republish":{"src":">","dest":"kept.>"}`)
	}
	consumer := func(description string) string {
		return consumerConfig("S", "kept", `"description":"`+description+`","deliver_subject":"kept"`)
	}
	boss.must("STREAM.CREATE.KEPT", stream(""))
	boss.must("CONSUMER.CREATE.S.kept", consumer(""))
	ann.must("STREAM.CREATE.KEPT", stream(""))
	ann.must("STREAM.UPDATE.KEPT", stream("changed"))
	ann.must("CONSUMER.CREATE.S.kept", consumer(""))
	ann.must("CONSUMER.CREATE.S.kept", consumer("changed"))
}

func storeObject(boss *user) {
	js := testkit.Must[nats.JetStreamContext](boss.t)(boss.nc.JetStream(nats.MaxWait(testkit.Patience)))
	files := testkit.Must[nats.ObjectStore](boss.t)(js.ObjectStore("files"))
	testkit.Must[*nats.ObjectInfo](boss.t)(files.PutString("file", "content"))
}

// useOfficialClient reads in all the usual ways, which need no permission to publish to the inbox.
func useOfficialClient(t *testing.T, nc *nats.Conn, api string) {
	js := testkit.Must[nats.JetStreamContext](t)(nc.JetStream(nats.APIPrefix(api), nats.MaxWait(testkit.Patience)))
	for _, options := range [][]nats.SubOpt{{nats.BindStream("S")}, {nats.BindStream("S"), nats.OrderedConsumer()}} {
		sub := testkit.Must[*nats.Subscription](t)(js.SubscribeSync("mine.s", options...))
		testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience))
	}
	pull := testkit.Must[*nats.Subscription](t)(js.PullSubscribe("mine.s", "", nats.BindStream("S")))
	if err := testkit.Must[[]*nats.Msg](t)(pull.Fetch(1))[0].AckSync(); err != nil {
		t.Error(err)
	}
	bucket := testkit.Must[nats.KeyValue](t)(js.KeyValue("shared"))
	testkit.Must[nats.KeyValueEntry](t)(bucket.Get("theirs"))             // a direct get
	if keys := testkit.Must[[]string](t)(bucket.Keys()); len(keys) != 1 { // a watch
		t.Errorf("the keys are %q", keys)
	}
	if got := testkit.Must[string](t)(testkit.Must[nats.ObjectStore](t)(js.ObjectStore("files")).GetString("file")); got != "content" {
		t.Errorf("the object is %q", got)
	}
	backup := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync(nc.NewInbox()))
	(&user{t: t, nc: nc, api: api}).must("STREAM.SNAPSHOT.S", fmt.Sprintf(`{"deliver_subject":%q}`, backup.Subject))
	testkit.Must[*nats.Msg](t)(backup.NextMsg(testkit.Patience))
}
