package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dunlin/internal/proto/jsapi"
)

// Stage is how far the move of a stream has progressed.
type Stage int

const (
	// Waiting streams are served by the old side.
	Waiting Stage = iota
	// Held streams are served by neither: an earlier run was interrupted while it moved them.
	Held
	// Moved streams are served by the new side.
	Moved
)

func (s Stage) String() string { return [...]string{"to move", "interrupted", "moved"}[s] }

// Stream is a stream of the old side.
type Stream struct {
	Name      string
	Stage     Stage
	State     jsapi.StreamState // on the new side if it has moved
	Consumers int
	Mirrors   bool // it is copied while the old side still serves it; other streams are copied when they switch over

	oldConfig *jsapi.StreamConfig // as it was on the old side before it was held
	newConfig *jsapi.StreamConfig // what the new side gets in the end
	target    *jsapi.StreamInfo   // the stream on the new side, nil if there is none
}

// planStreams compares the streams of the two sides. An error names every stream that cannot be moved.
func (m *migration) planStreams(ctx context.Context) error {
	old, err := m.from.listStreams(ctx)
	if err != nil {
		return err
	}
	targets, err := m.to.listStreams(ctx)
	if err != nil {
		return err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(old)) {
		s, err := m.planStream(old[name], targets[name])
		if err != nil {
			problems = append(problems, err)
			continue
		}
		m.streams = append(m.streams, s)
	}
	// Streams that copy others come last, so that their origins already exist.
	slices.SortStableFunc(m.streams, func(a, b *Stream) int { return cmp.Compare(moveOrder(a.newConfig), moveOrder(b.newConfig)) })
	return errors.Join(problems...)
}

// moveOrder sorts streams with sources after all others.
func moveOrder(c *jsapi.StreamConfig) int {
	if hasSources(c) {
		return 1
	}
	return 0
}

func (m *migration) planStream(old, target *jsapi.StreamInfo) (*Stream, error) {
	before, held, err := originalConfig(&old.Config)
	if err != nil {
		return nil, err
	}
	config := *before
	config.Placement = nil // the new side has its own clusters and tags
	if m.options.Replicas > 0 {
		config.Replicas = m.options.Replicas
	} else if m.to.Info.Cluster == "" {
		config.Replicas = 1
	}
	s := &Stream{Name: config.Name, State: old.State, Consumers: old.State.Consumers, oldConfig: before, newConfig: &config, target: target}
	if held {
		s.Stage = Held
	}
	if target != nil && target.Config.Metadata[metaCopy] == "" {
		if _, given := target.Config.Metadata[metaHeld]; given || !held {
			return nil, fmt.Errorf("stream %q exists on both sides; delete or rename one of them", s.Name)
		}
		s.Stage, s.State = Moved, target.State
	}
	relayed := m.to.Info.Dunlin != "" // nats-server refuses relayed messages
	s.Mirrors = s.hasMirror() || s.Stage == Waiting && relayed && canMirror(&config, &old.State)
	return s, nil
}
