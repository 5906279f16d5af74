package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

func TestShortage_isWhatTheMasterAndAMajorityLack(t *testing.T) {
	lacking := func(bytes ...uint64) (others []otherDisk) {
		for _, b := range bytes {
			others = append(others, otherDisk{election.Condition{Lacks: b}, true})
		}
		return others
	}
	for name, c := range map[string]struct {
		own              uint64
		others           []otherDisk
		refuses, filling bool
		atOnce, later    uint64
	}{
		"all have room":                          {others: lacking(0, 0)},
		"one replica is low":                     {others: lacking(0, 9)},
		"both replicas are low":                  {others: lacking(7, 9), later: 7},
		"one is low and one is gone":             {others: append(lacking(9), otherDisk{}), later: 9},
		"all are low":                            {own: 8, others: lacking(7, 9), later: 8},
		"all are filling fast":                   {own: 8, others: lacking(7, 9), filling: true, atOnce: 8, later: 8},
		"a single node is low":                   {own: 5, later: 5},
		"a single node is filling fast":          {own: 5, filling: true, atOnce: 5, later: 5},
		"only the master is full, and stays":     {own: 5, others: lacking(0, 0), refuses: true, filling: true, later: 5},
		"a full replica makes the master refuse": {others: lacking(0, 9), refuses: true, later: 9},
		"another file fills all disks":           {own: 8, others: lacking(8, 8), refuses: true, later: 8},
	} {
		var w shortageWatch
		s := diskSample{lacks: c.own, others: c.others, refuses: c.refuses, written: 1000, margin: 80}
		assert.Zero(t, w.observe(s, epoch), name)
		s.written++
		if c.filling {
			s.written += s.margin / 4
		}
		assert.Equal(t, c.atOnce, w.observe(s, epoch.Add(time.Second)), name)
		assert.Equal(t, c.later, w.observe(s, epoch.Add(shortagePatience)), name)
	}
}

func TestShortage_thatIsBriefIsNeverReported(t *testing.T) {
	var w shortageWatch
	now := epoch
	for range 5 {
		for _, lacks := range []uint64{5, 5, 0} {
			assert.Zero(t, w.observe(diskSample{lacks: lacks, refuses: true}, now))
			now = now.Add(shortagePatience * 2 / 3)
		}
	}
}
