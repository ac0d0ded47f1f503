package catchup

import "testing"

// SetSmallBytes changes the size of a small snapshot, until the test ends.
func SetSmallBytes(t *testing.T, bytes uint64) {
	before := smallBytes
	smallBytes = bytes
	t.Cleanup(func() { smallBytes = before })
}
