package raftengine

import (
	"math/bits"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestCandidacy_letsExactlyOneOfTwoStandInAnyOrderOfMessages(t *testing.T) {
	const term, steps = 3, 6
	// Each member asks, is answered, and finishes. The bits of order say whose step comes next.
	for order := range uint(1 << steps) {
		if bits.OnesCount(order) != steps/2 {
			continue
		}
		var members [2]candidacy
		var done [2]int
		var granted [2]bool
		standing := 0
		for step := range steps {
			m := order >> step & 1
			switch done[m] {
			case 0:
				members[m].ask(epoch)
			case 1:
				granted[m] = members[1-m].grant(term, m == 0, epoch, time.Second)
			case 2:
				if members[m].finish(granted[m], term, epoch) {
					standing++
				}
			}
			done[m]++
		}
		assert.Equal(t, 1, standing, "order %06b", order)
	}
}

func TestCandidacy_refusesOnlyForALimitedTime(t *testing.T) {
	const term, timeout = 3, time.Second
	asks := func(c *candidacy) { c.ask(epoch) }
	stands := func(c *candidacy) { c.stand(term, epoch) }
	loses := func(c *candidacy) {
		asks(c)
		c.finish(false, term, epoch)
	}
	withdraws := func(c *candidacy) {
		stands(c)
		c.withdraw()
	}
	for name, tc := range map[string]struct {
		before func(*candidacy)
		term   uint64
		after  time.Duration
		want   bool
	}{
		"while it asks":           {asks, term, timeout/2 - 1, false},
		"when nobody answers it":  {asks, term, timeout / 2, true},
		"when it has lost":        {loses, term, 0, true},
		"while it stands":         {stands, term, timeout - 1, false},
		"when its election ended": {stands, term, timeout, true},
		"for a later term":        {stands, term + 1, 0, true},
		"when it has withdrawn":   {withdraws, term, 0, true},
	} {
		var c candidacy
		tc.before(&c)
		assert.Equal(t, tc.want, c.grant(tc.term, false, epoch.Add(tc.after), timeout), name)
	}
}
