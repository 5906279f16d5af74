package scaling

import (
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// With a backlog cap, new tasks go where there is room. A root whose own backlog is full gets none of them, and must not
// take that for a queue without load.
func TestManager_aFullRootDoesNotShrinkAQueueUnderLoad(t *testing.T) {
	for name, full := range map[string]int32{"the root is full": 0, "another one is full": 1} {
		t.Run(name, func(t *testing.T) {
			s := Settings{Mode: On, Configured: 4, BacklogCap: 1000, Interval: 5 * time.Second,
				Up: []Rule{{10 * time.Second, 100}}, Down: []Rule{{10 * time.Second, 50}}}
			now := int64(time.Hour)
			m, err := New(s, nil, now, 0)
			if err != nil {
				t.Fatal(err)
			}
			var added [MaxPartitions]int64
			ask := func() {
				for p := range m.Round(now, 0) {
					c := m.Counts()
					m.Answer(now, Report{Partition: p, Read: c.Read, Write: c.Write, Version: c.Version, Added: added[p]})
				}
			}
			propose := func() {
				if p := m.Propose(now, now); p != nil {
					m.Commit(now, p)
				}
			}
			propose()
			ask()
			for range 600 { // seconds, with 300 tasks each
				now += int64(time.Second)
				for p := range int32(4) {
					if p != full {
						added[p] += 100
					}
				}
				due := m.Observe(now, int(added[0]))
				if at, ok := m.Wake(); ok && now >= at {
					ask()
					due = true
				}
				if due {
					propose()
				}
				if c := m.Counts(); c.Write != 4 || c.Read != 4 {
					t.Fatalf("%+v after %v, want 4 partitions", c, time.Duration(now)-time.Hour)
				}
			}
			if rate := m.Rate(now); rate < 270 || rate > 330 {
				t.Errorf("the rate is %v, want 300", rate)
			}
			// When the load goes, the queue shrinks.
			for range 120 {
				now += int64(time.Second)
				if at, ok := m.Wake(); ok && now >= at {
					ask()
					propose()
				}
			}
			if c := m.Counts(); c.Write == 4 {
				t.Errorf("%+v without load, want fewer partitions to add to", c)
			}
		})
	}
}

// 80 tasks a second arrive in batches. At 20 for each, they need 4 partitions all the time.
func TestManager_doesNotShrinkUnderSteadyLoadWhateverTheWindows(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	windows := []time.Duration{time.Second, 2 * time.Second, 7 * time.Second, time.Minute}
	for name, trouble := range map[string]func(f *fleet, second int){
		"none": func(*fleet, int) {},
		"partitions do not answer": func(f *fleet, second int) {
			for p := 1; p < 8; p++ {
				f.partitions[p].cut = second/30%2 == 1
			}
		},
		"partitions are loaded again": func(f *fleet, second int) {
			for p := 1; p < 8 && second%100 == 99; p++ {
				f.partitions[p].added = 0
			}
		},
		"the root moves": func(f *fleet, second int) {
			if second%100 == 99 {
				f.load()
			}
		},
	} {
		for _, backlogCap := range []int64{0, 1000} {
			for _, up := range windows {
				for _, down := range windows {
					s := Settings{Mode: On, Configured: 4, Max: 8, BacklogCap: backlogCap, Up: []Rule{{up, 20}}, Down: []Rule{{down, 10}}}
					if backlogCap > 0 {
						s.Interval = 5 * time.Second
					}
					f := newFleet(t, 1, s)
					f.propose()
					for second := range 400 {
						trouble(f, second)
						for i := 0; i < 160 && second%2 == 0; i++ {
							f.add(1 + f.rng.Int32N(f.stored().Write-1)) // the root is full, or has none of the keys
						}
						f.run(time.Second, 0, 0)
						f.propose() // as after any change of the queue's row
						if target, _, _ := f.m.Targets(); target < 4 {
							t.Fatalf("trouble: %s; cap %d, up %v, down %v: %q", name, backlogCap, up, down, f.changes)
						}
					}
				}
			}
		}
	}
}

// The root is asked for its share only after every 100 tasks, which can take longer than a window.
func TestManager_followsALoadThatIsObservedInLumps(t *testing.T) {
	f := newFleet(t, 1, Settings{Mode: On, Up: []Rule{{time.Second, 20}}, Down: []Rule{{time.Second, 10}}})
	f.propose()
	for range 10 {
		f.now += int64(1500 * time.Millisecond)
		f.m.Observe(f.now, 120/int(f.stored().Write))
		f.propose()
	}
	if c := f.stored(); c.Write != 4 {
		t.Errorf("%d partitions for 80 tasks a second, want 4: %q", c.Write, f.changes)
	}
}
