package conformance

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"dunlin/conformance/target"
)

// peerTests select the tests that connect Dunlin with nats-server by routes, gateways and leaf node connections.
var peerTests = []string{
	"^TestCluster(Messages|QueueGroups|Requests|NoResponders|HeadersAndSizes|Accounts|InterestComesAndGoes|Discovery|RollingReplacement)$",
	"^TestSupercluster(Messages|QueueGroups|Requests)$",
	"^TestLeaf",
}

// Older versions of nats-server work as peers. Each takes the place of the current version in another run of peerTests.
func TestOlderPeers(t *testing.T) {
	long(t, "it builds three versions of nats-server")
	if *real || *update {
		t.Skip("it is about Dunlin")
	}
	self, err := os.Executable()
	must(t, err)
	for _, version := range target.OlderVersions {
		t.Run(version, func(t *testing.T) {
			older, err := target.Older(t.Context(), version)
			must(t, err)
			cmd := exec.CommandContext(t.Context(), self, "-test.v", "-test.timeout=10m", "-test.run="+strings.Join(peerTests, "|"))
			cmd.Env = append(cmd.Environ(), "NATS_SERVER_BIN="+older.Path, "DUNLIN_BIN="+have(t, binary).Path)
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), "--- PASS: TestLeafMessages/n/d") {
				t.Errorf("the run with nats-server %s failed (%v):\n%s", version, err, out)
			}
		})
	}
}
