package leafnode_test

import (
	"fmt"
	"net/url"
	"testing"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestWideQueueGroupsWithImports is TestLeafWideQueueGroups for prices that the shops import under another name.
func TestWideQueueGroupsWithImports(t *testing.T) {
	h := topo.StartCluster(t, 2, func(_ int, o *server.Options) {
		shares(o, news("in"))
		for _, shop := range []string{"shop0", "shop1"} {
			own := &perm.Permissions{Subscribe: &perm.Subjects{Allow: []string{"in.news." + shop}}}
			o.Auth.Users = append(o.Auth.Users, &authn.User{Name: shop, Password: "pw", Account: "APP", Permissions: own})
		}
	})
	var tills []*testkit.Client
	for i, s := range h {
		l := topo.StartLeaf(t, fmt.Sprint("L", i), func(o *server.Options) {
			o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword(fmt.Sprint("shop", i), "pw")
		}, s)
		tills = append(tills, testkit.Join(t, l.Address(), ""))
		tills[i].Send("SUB in.> tills 1\r\n")
	}
	office := testkit.JoinAs(t, h[0], "NEWS")
	office.Reached(tills[1], "news.shop1")
	office.Reached(tills[0], "news.shop0")
	for range 30 {
		office.Send("PUB news.shop0 1\r\nx\r\n")
		tills[0].Want("MSG in.news.shop0 1 1", "x")
	}
	tills[1].Send("UNSUB 1\r\n")
	unanswered(t, office, "news.shop1")
}
