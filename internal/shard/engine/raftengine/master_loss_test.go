package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestContact_losesTheMasterAfterOneTimeout(t *testing.T) {
	const timeout = 1500 * time.Millisecond
	after := func(c contact, d time.Duration) masterHealth { return c.judge(epoch, epoch.Add(d), timeout) }
	heard := contact{master: "a", at: epoch}
	assert.Equal(t, masterAlive, after(heard, tickEvery))
	assert.Equal(t, masterLate, after(heard, timeout-1))
	assert.Equal(t, masterLost, after(heard, timeout))
	assert.Equal(t, masterAlive, after(contact{at: epoch}, timeout-1), "a member that has voted waits for the winner")
	assert.Equal(t, masterLost, after(contact{}, 300*time.Millisecond), "one that has just started waits less")
}
