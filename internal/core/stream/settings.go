package stream

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"dunlin/internal/core/mapping"
	"dunlin/internal/proto/jsapi"
)

// seqMax is the highest first sequence that users may set: it leaves enough sequences for messages.
const seqMax = 1 << 63

// LastSeqMax is the highest sequence that is taken from an archive or another stream. No real stream reaches it, and
// counting on from it cannot overflow.
const LastSeqMax = seqMax + 1<<62

// Rules counts the changes in what commands do. A log must lead to the results that its publishers were given, even if
// a newer server reads it, so a machine follows the rules of its last KindSettings. A server that finds an older number
// proposes the settings again.
//
//	0 A lower limit removes messages even from a stream that discards new ones. A full subject
//	  refuses rollups. A schedule continues when its subject has a newer message. The ids of
//	  purged messages count as duplicates. An update of first_seq moves an empty stream. Also
//	  everything in testdata/first-rules, which has the results of the first versions.
//	1 None of that.
const Rules = 1

// Outdated reports whether the log's last settings were written under older rules.
func (m *Machine) Outdated() bool { return m.rules < Rules }

// settings are the contents of a KindSettings, and part of a checkpoint.
type settings struct {
	jsapi.StreamConfig
	Rules    int    `json:"rules,omitempty"`
	Revision uint64 `json:"revision,omitempty"` // see Machine.Revision
}

// Revision is the revision of the settings in force, or 0 if it is unknown. The leader uses it to decide what to
// propose. It must never affect what a command does: versions that do not know it drop it from their checkpoints, so
// replicas with the same settings may disagree about whether it is known.
func (m *Machine) Revision() uint64 { return m.revision }

func (m *Machine) settings() settings { return settings{m.config, m.rules, m.revision} }

func (m *Machine) setSettings(s settings) {
	m.config, m.rules, m.revision = s.StreamConfig, s.Rules, s.Revision
}

func readSettings(text []byte) (s settings, err error) {
	if err := json.Unmarshal(text, &s); err != nil {
		return s, fmt.Errorf("%w: %w", errCommand, err)
	}
	if s.Rules < 0 || s.Rules > Rules {
		return s, fmt.Errorf("the stream uses rules %d, which this version does not know; start a newer version of dunlin", s.Rules)
	}
	return s, nil
}

// configure applies a configuration, which jsapi has checked, and removes what the new limits no longer allow.
func (m *Machine) configure(s settings) (Result, error) {
	before, config := m.settings(), s.StreamConfig
	m.setSettings(s)
	if err := m.derive(); err != nil {
		m.setSettings(before)
		return Result{Err: jsapi.ErrStreamInvalidConfig.With(err)}, m.derive()
	}
	if config.FirstSeq > 1 && m.store.Last() == 0 && (before.Name == "" || m.rules == 0) {
		m.store.Skip(0, min(config.FirstSeq, seqMax)-1)
	}
	if config.Duplicates != before.Duplicates {
		if m.rules > 0 { // a longer window does not bring any back
			m.ids.expire(m.now - int64(before.Duplicates))
		}
		m.ids.dropped = true
	}
	if from := before.Mirror; from != nil && from.External.Relayed() && config.Mirror == nil {
		if err := m.recall(); err != nil {
			return Result{}, err
		}
	}
	if config.MaxAge != before.MaxAge {
		m.aged = 0
	}
	if before.Name != "" && before.Retention == jsapi.RetainLimits && config.Retention == jsapi.RetainInterest {
		if err := m.consumers.Release(); err != nil {
			return Result{}, err
		}
	}
	if per := config.MaxMsgsPer; per > 0 && !(config.DiscardNewPer && m.rules > 0) {
		if err := m.trimSubjects(uint64(per)); err != nil {
			return Result{}, err
		}
	}
	if err := m.trim(); err != nil {
		return Result{}, err
	}
	return Result{}, m.expire()
}

// derive computes what follows from the configuration. A transform without a destination changes nothing, and without a
// destination nothing is republished.
func (m *Machine) derive() (err error) {
	m.transform, m.republish = nil, nil
	if t := m.config.SubjectTransform; t != nil && (t.Destination != "" || m.rules == 0) {
		m.transform, err = mapping.NewTransform(cmp.Or(t.Source, ">"), t.Destination)
	}
	if t := m.config.Republish; t != nil && (t.Destination != "" || m.rules == 0) && err == nil {
		m.republish, err = mapping.NewTransform(cmp.Or(t.Source, ">"), t.Destination)
	}
	return err
}

// trim removes the oldest messages until the stream is within its limits. A stream that discards new messages keeps the
// old ones, and accepts no more until there is room.
func (m *Machine) trim() error {
	if m.config.Discard == jsapi.DiscardNew && m.rules > 0 {
		return nil
	}
	for {
		msgs, bytes := m.store.Held()
		over := m.config.MaxMsgs > 0 && msgs > uint64(m.config.MaxMsgs) || m.config.MaxBytes > 0 && bytes > uint64(m.config.MaxBytes)
		if !over || msgs == 0 {
			return nil
		}
		if _, err := m.store.Remove(m.store.First()); err != nil {
			return err
		}
	}
}

// trimSubjects leaves only the newest messages of every subject.
func (m *Machine) trimSubjects(per uint64) error {
	var over []string
	m.store.Subjects("", func(name []byte, _, _, count uint64) bool {
		if count > per {
			over = append(over, string(name))
		}
		return true
	})
	for _, name := range over {
		if _, err := m.store.Purge(name, 0, per); err != nil {
			return err
		}
	}
	return nil
}

func (m *Machine) remove(seq uint64, erase bool) (Result, error) {
	switch {
	case m.config.Sealed:
		return Result{Err: jsapi.ErrStreamSealed}, nil
	case m.config.DenyDelete:
		return Result{Err: jsapi.ErrStreamMsgDeleteFailed.With("message delete not permitted")}, nil
	}
	remove := m.store.Remove
	if erase {
		remove = m.store.Erase
	}
	ok, err := remove(seq)
	if !ok && err == nil {
		return Result{Err: jsapi.ErrSequenceNotFound.With(seq)}, nil
	}
	return Result{Seq: seq}, err
}

func (m *Machine) purge(filter string, before, keep uint64) (Result, error) {
	switch {
	case m.config.Sealed:
		return Result{Err: jsapi.ErrStreamSealed}, nil
	case m.config.DenyPurge:
		return Result{Err: jsapi.ErrStreamPurgeFailed.With("stream purge not permitted")}, nil
	case before > 0 && keep > 0:
		return Result{Err: jsapi.ErrBadRequest}, nil
	}
	last := m.withIDs(filter, before)
	n, err := m.store.Purge(filter, min(before, seqMax), keep)
	if err == nil && len(last) > 0 {
		m.ids.drop(slices.DeleteFunc(last, m.store.Has))
	}
	return Result{Purged: n}, err
}

// withIDs are the messages that match filter, below the sequence before (0: no limit), whose ids may still be
// remembered. After a purge, a publisher may want to send them again; the ids of finished jobs are kept.
func (m *Machine) withIDs(filter string, before uint64) (seqs []uint64) {
	m.forget()
	seq, ok := m.ids.first()
	if !ok || m.rules == 0 || before > 0 && seq >= before {
		return nil
	}
	for {
		found, ok := m.store.Next([]string{filter}, seq)
		if !ok || before > 0 && found.Seq >= before {
			return seqs
		}
		seqs = append(seqs, found.Seq)
		seq = found.Seq + 1
	}
}
