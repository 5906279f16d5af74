package raftengine

import (
	"testing"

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
		own               uint64
		others            []otherDisk
		refuses, pressing bool
		atOnce, later     uint64
	}{
		"all have room":                          {others: lacking(0, 0)},
		"one replica is low":                     {others: lacking(0, 9)},
		"both replicas are low":                  {others: lacking(7, 9), later: 7},
		"one is low and one is gone":             {others: append(lacking(9), otherDisk{}), later: 9},
		"all are low":                            {own: 8, others: lacking(7, 9), later: 8},
		"all are nearly full":                    {own: 8, others: lacking(7, 9), pressing: true, atOnce: 8, later: 8},
		"a single node is low":                   {own: 5, later: 5},
		"a single node is nearly full":           {own: 5, pressing: true, atOnce: 5, later: 5},
		"only the master is full, and stays":     {own: 5, others: lacking(0, 0), refuses: true, pressing: true, later: 5},
		"a full replica makes the master refuse": {others: lacking(0, 9), refuses: true, atOnce: 9, later: 9},
	} {
		var w shortageWatch
		assert.Equal(t, c.atOnce, w.observe(c.own, c.others, c.refuses, c.pressing, epoch), name)
		assert.Equal(t, c.later, w.observe(c.own, c.others, c.refuses, c.pressing, epoch.Add(shortagePatience)), name)
	}
}

func TestShortage_thatIsBriefIsNeverReported(t *testing.T) {
	var w shortageWatch
	now := epoch
	for range 5 {
		for _, lacks := range []uint64{5, 5, 0} {
			assert.Zero(t, w.observe(lacks, nil, false, false, now))
			now = now.Add(shortagePatience * 2 / 3)
		}
	}
}
