package jetstream_test

import (
	"flag"
	"os"
	"runtime"
	"testing"
)

// TestMain gives a short run a single thread. Simulated servers hand work to each other in tiny steps, so a second
// thread mostly spins, and takes the core from the tests of other packages.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		runtime.GOMAXPROCS(1)
	}
	os.Exit(m.Run())
}
