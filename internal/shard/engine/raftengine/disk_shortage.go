package raftengine

import (
	"slices"
	"time"
)

// When disks run low, the master says how much dispensable data, such as the history of tasks, should be deleted. That cannot be
// undone, so it first gives a brief shortage time to pass, and a member with room time to take over.

// shortagePatience is how long that is.
const shortagePatience = 30 * time.Second

// Shortage implements engine.Engine.
func (e *Engine) Shortage() uint64 { return e.room.shortage.Load() }

// shortageWatch decides what Shortage returns. It does no I/O and reads no clock.
type shortageWatch struct {
	// since is when this master first lacked space, or zero.
	since time.Time
}

// observe takes what the master's disk lacks. refuses says that adds are refused, and pressing that its disk will soon be full.
func (w *shortageWatch) observe(own uint64, others []otherDisk, refuses, pressing bool, now time.Time) uint64 {
	lacks := []uint64{own}
	roomy := 0
	for _, o := range others {
		if !o.answers {
			continue
		}
		lacks = append(lacks, o.Lacks)
		if o.Lacks == 0 && !o.Full {
			roomy++
		}
	}
	// The master needs room, and so does a majority. A single replica that lacks some costs nobody's history.
	slices.Sort(lacks)
	majority := (len(others)+1)/2 + 1
	shortage := max(own, lacks[min(majority, len(lacks))-1])
	if refuses && shortage == 0 {
		shortage = lacks[len(lacks)-1] // One full disk is enough if the master's is nearly low.
	}
	if shortage == 0 {
		w.since = time.Time{}
		return 0
	}
	if w.since.IsZero() {
		w.since = now
	}
	replaceable := own > 0 && roomy >= majority
	urgent := (refuses || pressing) && !replaceable
	if !urgent && now.Sub(w.since) < shortagePatience {
		return 0
	}
	return shortage
}
