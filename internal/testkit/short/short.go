package short

import "testing"

// factor is how many times smaller a short run is.
const factor = 5

// Count returns how many seeds or rounds to run: full, or in a short run a fifth of that, rounded up.
func Count[N ~int | ~int64 | ~uint64](full N) N {
	if testing.Short() {
		return (full + factor - 1) / factor
	}
	return full
}

// Stride returns the step for a test that injects a fault at each point in turn: 1, or in a short run every fifth point.
func Stride() int {
	if testing.Short() {
		return factor
	}
	return 1
}

// Skip leaves a test out of short runs. The reason says what makes it slow.
func Skip(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("left out of short runs: " + reason)
	}
}
