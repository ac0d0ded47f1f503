package metagroup_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestCommandIsTooLarge: the caller gets the reason, instead of a timeout that blames the other servers.
func TestCommandIsTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := streamtest.NewCluster(t).All()[1].Engine.MetaGroup()
		err := g.Propose(t.Context(), &meta.Command{Server: &meta.Server{Name: strings.Repeat("x", consensus.CommandMax)}})
		if !errors.Is(err, consensus.ErrTooLarge) {
			t.Error(err)
		}
	})
}
