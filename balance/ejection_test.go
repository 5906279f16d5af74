package balance

import (
	"testing"
	"time"
)

// An endpoint dies with many requests under way. They eject it once, so that the
// first failed probe is followed by the second wait and not by the longest.
func TestEjection_isNotLongerForMoreRequestsUnderWay(t *testing.T) {
	for name, c := range map[string]struct {
		config  Config
		outcome Outcome
		longest time.Duration // the second wait, with jitter
	}{
		"accrual":   {Config{Accrual: DefaultFailureAccrual()}, Failure, 10 * time.Second},
		"fail-fast": {Config{FailFast: &FailFast{}}, Unreachable, 2 * time.Second},
	} {
		for _, underWay := range []int{5, 6, 20, 100} {
			b, clock := newTest(t, c.config, 1)
			n := b.Nodes()[0]
			for range 100 {
				clock.Add(time.Second)
				pick(t, b).Done(Success)
			}
			update(t, b, endpoints(2)) // fail-fast is off for one
			b.Nodes()[1].SetStatus(Busy)
			for _, p := range hold(t, b, nil, underWay) {
				if p.Node() != n {
					t.Fatal("the other one was chosen")
				}
				p.Done(c.outcome)
			}
			clock.Add(n.health.until - clock.Now())
			b.Tick()
			probe := pick(t, b)
			if probe.Node() != n || n.health.life != probing {
				t.Fatalf("%s: not probed", name)
			}
			probe.Done(c.outcome)
			if wait := n.health.until - clock.Now(); wait <= 0 || wait > c.longest {
				t.Errorf("%s, %d requests under way: the second wait is %v, want at most %v", name, underWay, wait, c.longest)
			}
		}
	}
}

// A server that hung is restarted. What it still owed runs out of time while it is
// being probed, and afterwards.
func TestEjection_requestsFromBeforeDoNotEjectAServerThatIsBack(t *testing.T) {
	b, clock, n := accrual(t)
	late := hold(t, b, nil, 9)
	for range 3 {
		send(t, b, Failure)
	}
	if n.Status() != Busy {
		t.Fatal("not ejected")
	}
	clock.Add(6 * time.Second)
	probe := pick(t, b)
	for _, p := range late[:3] {
		p.Done(Failure)
	}
	probe.Done(Success)
	if n.Status() != Open || b.Stats().Revivals != 1 {
		t.Errorf("after a good probe: %v", n.Status())
	}
	for _, p := range late[3:] {
		p.Done(Failure)
	}
	if n.Status() != Open {
		t.Error("ejected for what it did before it was restarted")
	}
}

func TestEjection_timesHaveJitterFromTheFirstToTheLongest(t *testing.T) {
	for name, c := range map[string]struct {
		times    EjectionTime
		n        int
		from, to float64 // seconds
	}{
		"first":    {DefaultEjectionTime(), 0, 5, 5.5},
		"longest":  {DefaultEjectionTime(), 5000, 270, 300},
		"constant": {ConstantEjectionTime(10 * time.Second).WithJitter(0.1), 3, 10, 11},
	} {
		random, low, high := seeded(1), c.to, c.from
		for range 1000 {
			d := c.times(c.n, random()).Seconds()
			low, high = min(low, d), max(high, d)
		}
		if low < c.from || high > c.to || high-low < 0.9*(c.to-c.from) {
			t.Errorf("%s: %v to %v s, want %v to %v", name, low, high, c.from, c.to)
		}
	}
}
