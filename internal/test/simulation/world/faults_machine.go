package world

import (
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/disk"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
)

// takeDown ends the victims in some way, and keeps them from starting.
func (f *fault) takeDown(format string, end func(*node)) injection {
	what := fmt.Sprintf(format, names(f.victims...))
	for _, n := range f.victims {
		n.keptDown++
		end(n)
	}
	return injection{what, func() {
		for _, n := range f.victims {
			n.keptDown--
		}
	}}
}

func (f *fault) kill() injection { return f.takeDown("kill %s", (*node).kill) }

func (f *fault) cutPower() injection { return f.takeDown("cut the power of %s", (*node).cutPower) }

func (f *fault) stop() injection { return f.takeDown("stop %s", (*node).stop) }

func (f *fault) pause() injection {
	n := f.victim()
	n.paused++
	if n.server != nil {
		n.server.process.Pause()
	}
	return injection{"pause " + names(n), func() {
		n.paused--
		if n.paused == 0 && n.server != nil {
			n.server.process.Resume()
		}
	}}
}

// maySpare reports whether a node may lose its data. No replica set survives the loss of any number of copies.
func (w *world) maySpare(n *node) bool {
	return n.diskFault == diskFault{} && !slices.ContainsFunc(w.members(n.set), func(m *node) bool { return m.incomplete })
}

func (f *fault) loseDisk() injection {
	if !f.w.maySpare(f.victim()) {
		return injection{}
	}
	return f.takeDown("kill %s and empty its disk", func(n *node) {
		n.kill()
		n.newDisk()
		n.incomplete = true
	})
}

func (f *fault) slowDisk() injection { return f.delaySyncs(f.Delay) }

func (f *fault) stallDisk() injection { return f.delaySyncs(time.Hour) }

func (f *fault) delaySyncs(by time.Duration) injection {
	if slices.ContainsFunc(f.victims, func(n *node) bool { return n.diskBroken() || n.replacing }) {
		return injection{}
	}
	add := func(by time.Duration) {
		for _, n := range f.victims {
			n.diskFault.slow += by
			n.disk.Slow(n.diskFault.slow)
		}
	}
	add(by)
	return injection{fmt.Sprintf("syncs take %v longer on %s", by, names(f.victims...)), func() { add(-by) }}
}

func (f *fault) fillDisk() injection {
	n := f.victim()
	if n.diskFault != (diskFault{}) || n.replacing {
		return injection{}
	}
	left := oneOf[int64](f.random, 0, 100<<10, 100<<20)
	n.diskFault.full = true
	n.disk.Fill(left)
	if n.server != nil && left < 1<<20 {
		n.server.mayFail = true
	}
	return injection{fmt.Sprintf("%d bytes are left on the disk of %s", left, names(n)), func() {
		n.diskFault.full = false
		n.freed = process.Now()
		n.disk.Free()
	}}
}

func (f *fault) failDisk() injection {
	n := f.victim()
	// A member that cannot read its data may give it up.
	if !f.w.maySpare(n) {
		return injection{}
	}
	failure := oneOf(f.random, disk.FailReads, disk.FailReads, disk.FailWrites, disk.FailSyncs)
	n.diskFault.failing = true
	n.damaged = true
	n.incomplete = true
	n.disk.Fail(failure)
	if n.server != nil {
		n.server.mayFail = true
		n.server.diskFailed = true
	}
	return injection{fmt.Sprintf("%v fail on %s", failure, names(n)), func() {
		n.diskFault.failing = false
		n.disk.Fail(disk.Works)
	}}
}
