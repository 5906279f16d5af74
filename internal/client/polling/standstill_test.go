package polling

import (
	"testing"
	"time"
	"unsafe"
)

func TestPulse_aPollFromAfterAStandstillIsNotOld(t *testing.T) {
	var p Pulse
	frozen := time.Now()
	p.Beat(frozen, time.Second)
	sent := frozen.Add(time.Minute) // before the lease renewer runs again
	if old := p.StoodStill(sent, sent.Add(time.Millisecond)); old > time.Millisecond {
		t.Errorf("the answer counts as %v old", old)
	}
}

func TestLeaseLeft_countsTheTimeThatTheMachineSlept(t *testing.T) {
	now := time.Now()
	deadline := now.Add(30 * time.Second)
	// Package time cannot make what it reads after a sleep: the wall clock has gone on, the other one has not. A time with
	// both has the seconds of the wall clock from bit 30 of its first word on.
	awake := now
	*(*uint64)(unsafe.Pointer(&awake)) += 3600 << 30
	if awake.Sub(now) != 0 || awake.Round(0).Sub(now.Round(0)) != time.Hour {
		t.Skip("package time has changed")
	}
	if left := LeaseLeft(deadline, awake); left != 30*time.Second-time.Hour {
		t.Errorf("%v are left after an hour", left)
	}
	if left := LeaseLeft(deadline, now); left != 30*time.Second {
		t.Errorf("%v are left at once", left)
	}
}
