package streamapi_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

func TestConsumerReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		defer f.KillAll()
		const exceeds, mustMatch = `"err_code":10126`, `"err_code":10134`
		reports := func(replicas int) string { return fmt.Sprintf(`"num_replicas":%d`, replicas) }
		stream := func(call, name, retention string, replicas int) {
			t.Helper()
			f.Expect("$JS.API.STREAM."+call+"."+name, fmt.Sprintf(`{"name":%q,"retention":%q,"num_replicas":%d}`, name, retention, replicas), reports(replicas))
		}
		consumer := func(stream, action string, replicas int, want string) {
			t.Helper()
			f.Expect("$JS.API.CONSUMER.CREATE."+stream+".c", fmt.Sprintf(
				`{"stream_name":%q,"action":%q,"config":{"durable_name":"c","ack_policy":"explicit","num_replicas":%d}}`, stream, action, replicas), want)
		}

		stream("CREATE", "S", "limits", 3)
		f.Expect("$JS.API.CONSUMER.CREATE.S", `{"stream_name":"S","config":{}}`, reports(0))
		f.Expect("$JS.API.CONSUMER.CREATE.S.e", `{"stream_name":"S","config":{"name":"e"}}`, reports(0))
		consumer("S", "create", 4, exceeds)
		consumer("S", "create", 2, reports(2))
		consumer("S", "update", 4, exceeds)
		consumer("S", "update", 3, reports(3))

		stream("CREATE", "Q", "workqueue", 3)
		consumer("Q", "create", 2, mustMatch)
		consumer("Q", "create", 3, reports(3))

		// A consumer follows its stream, so that clients can send back the configuration that they have read.
		stream("UPDATE", "S", "limits", 1)
		f.Expect("$JS.API.CONSUMER.INFO.S.c", "", reports(1))
		consumer("S", "update", 3, exceeds)
		consumer("S", "create", 1, reports(1))
		stream("UPDATE", "S", "interest", 3)
		f.Expect("$JS.API.CONSUMER.INFO.S.c", "", reports(3))
		consumer("S", "update", 1, mustMatch)
		consumer("S", "update", 3, reports(3))
	})
}

// TestRestoreWithFewerReplicas: the backup of a stream and a consumer with three replicas can be restored on a single server.
func TestRestoreWithFewerReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		defer f.KillAll()
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3}`, `"did_create":true`)
		_, leader := f.Expect("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","num_replicas":3}}`, `"name":"c"`)
		b := receiveBackup(f.All()[leader], "chunks", always)
		f.All()[leader].API("STREAM.SNAPSHOT.S", `{"deliver_subject":"chunks"}`, nil)
		<-b.ended

		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		if answer := restoreArchive(w, `{"name":"S","num_replicas":3}`, b.archive.String()); strings.Contains(answer, `"error"`) {
			t.Fatal(answer)
		}
		if info := w.Call("$JS.API.CONSUMER.INFO.S.c", ""); !strings.Contains(info, `"num_replicas":1`) {
			t.Error(info)
		}
	})
}
