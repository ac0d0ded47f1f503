package server

import "runtime/metrics"

// Unused memory that the runtime holds is worth a garbage collection when there is this much of it, and the server has
// been quiet for this many sweeps, each with fewer allocations than quietBytes.
const (
	slackBytes  = 32 << 20
	quietSweeps = 3
	quietBytes  = 256 << 10
)

// slack finds out whether there is memory to return to the system. A million messages leave as much garbage as they
// take up space. The runtime would keep it for two minutes, and then return it slowly.
type slack struct {
	samples   [4]metrics.Sample
	allocated uint64 // up to the last sweep
	quiet     int
}

func newSlack() *slack {
	return &slack{samples: [4]metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}}
}

// worthReleasing reports whether there is enough to give back. It is called once per sweep.
func (s *slack) worthReleasing() bool {
	metrics.Read(s.samples[:])
	var v [len(s.samples)]uint64
	for i := range s.samples {
		v[i] = s.samples[i].Value.Uint64()
	}
	allocated, live, objects, free := v[0], v[1], v[2], v[3]
	if allocated-s.allocated > quietBytes {
		s.quiet = 0
	} else {
		s.quiet++
	}
	s.allocated = allocated
	return s.quiet >= quietSweeps && objects+free > live+max(slackBytes, live/4)
}
