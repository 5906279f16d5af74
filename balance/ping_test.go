package balance

import (
	"testing"
	"time"
)

func TestPing_coversTheApertureAndSilentEndpoints(t *testing.T) {
	sent, pending := 0, map[*Node]func(Outcome){}
	b, clock := newTest(t, Config{Policy: Aperture{Min: 2}, Ping: &Ping{Send: func(n *Node, _ time.Duration, done func(Outcome)) {
		sent++
		pending[n] = done
	}}}, 10)
	tick := func(after time.Duration, want int) {
		t.Helper()
		sent = 0
		clock.Add(after)
		if b.Tick(); sent != want {
			t.Fatalf("%d pings, want %d", sent, want)
		}
	}
	tick(0, 2)
	n := pick(t, b).Node()
	pending[n](Failure)
	tick(4*time.Second, 0)
	tick(time.Second, 2) // These are n and its substitute; the third has not answered yet.
	if pending[n](Ignored); n.Status() != Busy {
		t.Error("a silent endpoint is open")
	}
	tick(5*time.Second, 1)
	clock.Add(time.Second)
	pending[n](Success)
	if s := b.Stats(); n.Status() != Open || s.MarkedSilent != 1 || s.Pings != (Operations{2, 1, time.Second}) {
		t.Errorf("%v, %+v", n.Status(), s)
	}
}

func TestPing_panicAvoidsSilentEndpoints(t *testing.T) {
	pending := map[*Node]func(Outcome){}
	b, _ := newTest(t, Config{Ping: &Ping{Send: func(n *Node, _ time.Duration, done func(Outcome)) { pending[n] = done }}}, 10)
	b.Tick()
	nodes := b.Nodes()
	for _, n := range nodes[1:] {
		pending[n](Failure)
	}
	for range 100 {
		if pick(t, b).Node() != nodes[0] {
			t.Fatal("picked a silent endpoint")
		}
	}
	pending[nodes[0]](Failure)
	pick(t, b) // A silent one is better than none.
}
