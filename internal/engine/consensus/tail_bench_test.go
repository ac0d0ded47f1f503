package consensus

import (
	"fmt"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// BenchmarkStored measures what it costs to cache one more entry when a group's tail is full.
func BenchmarkStored(b *testing.B) {
	for _, size := range []int{128, 4 << 10, 64 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			l, data, index := newLog(&memory{}, Saved{}, new(Budget)), make([]byte, size), uint64(0)
			store := func() {
				index++
				l.stored([]*pb.Entry{{Index: new(index), Data: data}})
			}
			for range tailBytes / size {
				store()
			}
			b.ReportAllocs()
			for b.Loop() {
				store()
			}
		})
	}
}
