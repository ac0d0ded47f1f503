package gateway_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
)

// TestSameReplySubjectInBothClusters: each cluster then has a return path to the other one. A reply that has reached its
// requester's cluster is delivered there, instead of being sent to and fro.
func TestSameReplySubjectInBothClusters(t *testing.T) {
	u := topo.StartSupercluster(t, 2, 1, nil)
	u.WaitForGateways(t)
	a, b := testkit.Join(t, u[0][0].Address(), ""), testkit.Join(t, u[1][0].Address(), "")
	a.Send("SUB to.a 1\r\n")
	b.Send("SUB to.b 1\r\n")
	a.Reached(b, "to.b")
	b.Reached(a, "to.a")
	a.Send("SUB results 2\r\nPUB to.b results 3\r\nask\r\n")
	b.Want("MSG to.b 1 results 3", "ask")
	b.Send("SUB results 2\r\nPUB to.a results 3\r\nask\r\n")
	a.Want("MSG to.a 1 results 3", "ask")
	b.Send("PUB results 3\r\nyes\r\nPUB to.a 5\r\nlater\r\n")
	a.Want("MSG results 2 3", "yes", "MSG to.a 1 5", "later")
}
