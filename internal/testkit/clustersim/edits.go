package clustersim

import (
	"fmt"
	"slices"
	"time"

	"dunlin/internal/proto/jsapi"
)

// missedEdit lets a replica lead that has all messages of its stream, but has not heard of an edit from the meta leader.
// The edit must stay in force: older limits would remove messages.
func (w operator) missedEdit() {
	w.awaitMoves()
	s := pick(w.random, w.streams)
	if len(s.hosts) != 3 {
		return
	}
	leader, behind := s.hosts[0], s.hosts[1]
	call := func(name, body string) (description string) {
		var info jsapi.StreamInfo
		w.until(repairTime, func() error { return w.callThrough(leader, name+s.name, body, &info) })
		return info.Config.Description
	}
	w.expectNothing()
	w.separate([]*machine{behind}, w.except(behind, leader))
	edit := fmt.Sprint("edit ", w.random.Uint32())
	call("STREAM.UPDATE.", s.configuration(s.replicas, edit))
	w.note("%s has %q, and %s is asked to lead it: %v", s.name, edit, behind, s.askToLead(behind))
	w.wait(w.between(0, 2*time.Second))
	if got := call("STREAM.INFO.", ""); got != edit {
		w.fatal("stream %s: %q was acknowledged, but the description is %q", s.name, edit, got)
	}
	w.resume()
	w.wait(afterFault)
}

// growInTrouble gives a stream more replicas while its only one is down, or cannot write its files.
func (w operator) growInTrouble() {
	s := w.streams[slices.IndexFunc(w.streams, func(s *stream) bool { return s.name == "SINGLE" })]
	w.note("%s gets one replica", s.name)
	w.mustCall("STREAM.UPDATE."+s.name, s.configuration(1, ""))
	w.awaitHealth()
	w.awaitMoves()
	w.wait(w.between(time.Second, 3*time.Second)) // for messages that are only in the journal
	m := s.hosts[0]
	if w.random.IntN(2) == 0 {
		w.strike(m, afterFault, "kill -9", m.kill)
	} else {
		name := pickName(w.random, diskFaults)
		w.strike(m, afterFault, name, func() { diskFaults[name](m) })
	}
	w.wait(w.between(0, afterFault))
	w.note("%s gets three replicas: %v", s.name, w.call("STREAM.UPDATE."+s.name, s.configuration(3, ""), new(any)))
	w.outage()
	if m.mendDisk(); m.running.Load() == nil {
		w.start(m)
	}
	w.mustCall("STREAM.UPDATE."+s.name, s.configuration(3, ""))
}
