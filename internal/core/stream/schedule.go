package stream

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// scheduleAllowed checks a message that defines a schedule. The order of checks is that of nats-server.
func (m *Machine) scheduleAllowed(f *fields, name []byte) *jsapi.Error {
	if !m.config.AllowMsgSchedules {
		return jsapi.ErrMessageSchedulesDisabled
	}
	if _, refused := m.parseSchedule(f); refused != nil {
		return refused
	}
	if f.is(scheduleTTL) {
		if _, ok := lifetime(f.value[scheduleTTL]); !ok {
			return jsapi.ErrMessageSchedulesTTLInvalid
		}
	}
	source, target := f.value[scheduleSource], f.value[scheduleTarget]
	switch {
	case f.is(scheduleRollup) && string(f.value[scheduleRollup]) != jsapi.RollupSubject:
		return jsapi.ErrMessageSchedulesRollupInvalid
	case f.is(scheduleTTL) && !m.config.AllowMsgTTL:
		return jsapi.ErrMessageTTLDisabled
	case f.is(scheduleSource) && (!m.holds(source) || bytes.Equal(source, name) || f.is(scheduleTarget) && bytes.Equal(source, target)):
		return jsapi.ErrMessageSchedulesSourceInvalid
	case !f.is(scheduleTarget) || !m.holds(target) || bytes.Equal(target, name):
		return jsapi.ErrMessageSchedulesTargetInvalid
	case f.is(rollup) && string(f.value[rollup]) != jsapi.RollupSubject:
		return jsapi.ErrMessageSchedulesRollupInvalid
	}
	return nil
}

func (m *Machine) parseSchedule(f *fields) (s jsapi.Schedule, refused *jsapi.Error) {
	zone := f.text(scheduleTimeZone)
	if zone == "Local" && m.rules == 0 {
		return s, jsapi.ErrMessageSchedulesTimeZoneInvalid
	}
	return jsapi.ParseSchedule(f.text(schedule), zone)
}

// isLiteral is subject.ValidLiteral without its limit on the length: commands that are already in a log must keep their
// effect.
func isLiteral(name []byte) bool { return subject.ValidShape(name) && subject.IsLiteral(name) }

// holds reports whether a subject belongs to the stream.
func (m *Machine) holds(name []byte) bool {
	return isLiteral(name) && slices.ContainsFunc(m.config.Subjects, func(s string) bool { return subject.Matches(name, s) })
}

// cancelAllowed checks a message that ends a schedule: it contains the schedule's subject, and "purge" as its next
// time.
func (m *Machine) cancelAllowed(f *fields, name []byte) *jsapi.Error {
	which := f.value[scheduler]
	if !f.is(scheduler) || f.text(scheduleNext) != jsapi.ScheduleNextPurge || !isLiteral(which) || bytes.Equal(which, name) {
		return jsapi.ErrMessageSchedulesSchedulerInvalid
	}
	if !m.config.AllowMsgSchedules {
		return jsapi.ErrMessageSchedulesDisabled
	}
	if last := m.store.LastOf(which); last > 0 {
		msg, _, _ := m.store.Load(last) // the store remembers its error
		var other fields
		if other.read(msg.Header); !other.is(schedule) {
			return jsapi.ErrMessageSchedulesSchedulerInvalid
		}
	}
	return nil
}

// endOfTime is when nanoseconds since 1970 no longer fit into an int64.
var endOfTime = time.Unix(0, math.MaxInt64)

// plan sets the timer for the next message of a schedule, and returns its time.
func (m *Machine) plan(s *jsapi.Schedule, seq uint64) (next time.Time, ok bool) {
	after := time.Unix(0, m.now).UTC()
	if next, ok = s.Next(after); m.rules == 0 {
		next, ok = s.NextAtFirst(after)
	}
	if ok && next.Before(endOfTime) {
		m.remind(max(next.UnixNano(), m.now+1), seq, timerSchedule)
	}
	return next, ok
}

// produce writes the next message of a schedule. Its content is that of the schedule, or of the last message on the
// source subject. If the schedule's subject has a newer message, the schedule has ended.
func (m *Machine) produce(seq uint64) error {
	msg, ok, err := m.store.Load(seq)
	if err != nil || !ok {
		return err
	}
	name, header, body := bytes.Clone(msg.Subject), bytes.Clone(msg.Header), bytes.Clone(msg.Body)
	if m.rules > 0 && m.store.LastOf(name) > seq {
		return nil
	}
	var f fields
	f.read(header)
	plan, refused := m.parseSchedule(&f)
	if refused != nil {
		return nil // the message was stored under settings without schedules
	}
	next := jsapi.ScheduleNextPurge
	if !plan.Once() {
		if at, ok := m.plan(&plan, seq); ok {
			next = at.UTC().Format(time.RFC3339Nano)
		}
	}
	content := header
	if f.is(scheduleSource) {
		if last := m.store.LastOf(f.value[scheduleSource]); last > 0 {
			source, _, err := m.store.Load(last)
			if err != nil {
				return err
			}
			content, body = bytes.Clone(source.Header), bytes.Clone(source.Body)
		}
	}
	made := appendOwn([]byte("NATS/1.0\r\n"), content)
	made = appendField(made, jsapi.HdrScheduler, string(name))
	made = appendField(made, jsapi.HdrScheduleNext, next)
	if f.is(scheduleTTL) {
		made = appendField(made, jsapi.HdrTTL, string(f.value[scheduleTTL]))
	}
	if f.is(scheduleRollup) {
		made = appendField(made, jsapi.HdrRollup, jsapi.RollupSubject)
	}
	made = append(made, "\r\n"...)
	m.fields.read(made)
	m.fields.has &^= 1<<scheduler | 1<<scheduleNext // these only say where it comes from
	target := f.value[scheduleTarget]
	if m.rules > 0 {
		target = m.renamed(target)
	}
	if _, _, err := m.put(target, made, body); err != nil {
		return err
	}
	if next == jsapi.ScheduleNextPurge {
		_, err = m.store.Remove(seq)
	}
	return err
}

// notOwn are the prefixes of headers that were meant for the stream, and do not describe the message.
var notOwn = []string{"Nats-Schedule", "Nats-Expected-", jsapi.HdrMsgID + ":", jsapi.HdrTTL + ":", jsapi.HdrRollup + ":"}

// appendOwn appends the header lines that are the publisher's own.
func appendOwn(dst, header []byte) []byte {
	first := true
	for line := range bytes.Lines(header) {
		if !first && len(line) > 2 && !slices.ContainsFunc(notOwn, func(p string) bool { return strings.HasPrefix(string(line[:min(len(line), 24)]), p) }) {
			dst = append(dst, line...)
		}
		first = false
	}
	return dst
}

func appendField(dst []byte, name, value string) []byte {
	return append(append(append(append(dst, name...), ": "...), value...), "\r\n"...)
}
