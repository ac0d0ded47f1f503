package clustersim

import (
	"fmt"
	"strings"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
)

// chooseCommand returns something that operators do to a cluster in use. The cluster may refuse it.
func (w operator) chooseCommand() func() {
	s := pick(w.random, w.streams)
	name, body, system := "STREAM.LEADER.STEPDOWN."+s.name, "", false
	switch w.random.IntN(7) {
	case 0:
		name, body = "STREAM.UPDATE."+s.name, s.configuration(s.replicas, fmt.Sprint("edit ", w.random.Uint32()))
	case 1, 2:
		name, body = "STREAM.UPDATE."+s.name, s.configuration(pick(w.random, []int{1, 3, 3, len(w.machines)}), "")
	case 3:
		name, body = "STREAM.PEER.EVACUATE."+s.name, fmt.Sprintf(`{"peer":%q}`, pick(w.random, s.hosts))
	case 4:
		name, system = "META.LEADER.STEPDOWN", true
	}
	w.note("%s %.70s", name, body)
	return func() {
		var err error
		if system {
			err = w.callSystem(name, body)
		} else {
			err = w.call(name, body, new(any))
		}
		w.record(fmt.Sprintf("%s: %v", name, err))
	}
}

// administer gives a command, and sometimes a second one while the first is being carried out.
func (w operator) administer() {
	for range 1 + w.random.IntN(2) {
		w.burst()
		w.chooseCommand()()
	}
}

// evacuate moves what it can away from a server, which is then restarted so that it takes streams again.
func (w operator) evacuate() {
	m := pick(w.random, w.machines)
	w.note("evacuate %s", m)
	w.record(fmt.Sprint(w.callSystem("SERVER.EVACUATE", fmt.Sprintf(`{"peer":%q}`, m))))
	w.awaitHealth()
	w.restart(m)
}

// removeServer gives up a server, and later adds a new one with its name.
func (w operator) removeServer() {
	m := w.expendable()
	w.note("%s dies, and is removed", m)
	w.expectWithout(m, afterFault)
	m.powerOff()
	w.wait(w.between(2*time.Second, 5*time.Second))
	w.remove(m)
	w.wait(w.between(0, 10*time.Second))
	m.disk = disk.NewMem()
	w.start(m)
}

func (w operator) remove(m *machine) {
	w.until(repairTime, func() error {
		err := w.callSystem("SERVER.REMOVE", fmt.Sprintf(`{"peer":%q}`, m))
		if err != nil && strings.Contains(err.Error(), jsapi.ErrClusterServerNotMember.Description) { // a response was lost
			return nil
		}
		return err
	})
}

// rescue loses two of three disks at a moment when the third has everything.
func (w operator) rescue() {
	w.awaitMoves()
	var lost []*machine
	for _, m := range w.machines {
		if w.isExpendable(m) && len(lost) < 2 {
			lost = append(lost, m)
		}
	}
	if len(w.machines) > 3 || len(lost) < 2 {
		return
	}
	w.note("the disks of %s are lost", lost)
	w.expectNothing()
	w.idle.Store(true)
	w.wait(15 * time.Second)
	for _, m := range lost {
		m.powerOff()
		m.disk = disk.NewMem()
	}
	w.wait(5 * time.Second)
	w.until(repairTime, func() error { return w.callSystem("META.RESCUE", `{"quorum_needed":1}`) })
	w.idle.Store(false)
	for _, m := range lost {
		w.remove(m)
	}
	w.start(lost...)
}
