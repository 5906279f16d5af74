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

// diskSample is what a master knows of its set's disks.
type diskSample struct {
	// lacks is what its own lacks.
	lacks  uint64
	others []otherDisk
	// refuses says that adds are refused.
	refuses bool
	// written counts the bytes of all rows, and margin is the space between a low disk and a full one.
	written, margin int64
}

// shortageWatch decides what Shortage returns. It does no I/O and reads no clock.
type shortageWatch struct {
	// since is when this master first lacked space, or zero, and written is diskSample.written at that time.
	since   time.Time
	written int64
}

func (w *shortageWatch) observe(s diskSample, now time.Time) uint64 {
	lacks := []uint64{s.lacks}
	roomy := 0
	for _, o := range s.others {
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
	majority := (len(s.others)+1)/2 + 1
	shortage := max(s.lacks, lacks[min(majority, len(lacks))-1])
	if s.refuses && shortage == 0 {
		shortage = lacks[len(lacks)-1] // One full disk is enough if the master's is nearly low.
	}
	if shortage == 0 {
		w.since = time.Time{}
		return 0
	}
	if w.since.IsZero() {
		*w = shortageWatch{since: now, written: s.written}
	}
	// Another program's file may go away, but rows that arrive so fast will not. Each is written several times.
	filling := s.written-w.written > s.margin/8
	replaceable := s.lacks > 0 && roomy >= majority
	if now.Sub(w.since) < shortagePatience && (!filling || replaceable) {
		return 0
	}
	return shortage
}
