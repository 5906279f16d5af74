package balance

import (
	"testing"
	"time"
)

func TestProbation_keepsAnEndpointWhileItIsHealthy(t *testing.T) {
	for name, c := range policies() {
		c.Probation = time.Minute
		b, clock := newTest(t, c, 4)
		nodes := b.Nodes()
		expect := func(when string, size, onProbation int) {
			t.Helper()
			if s := b.Stats(); s.Size != size || s.OnProbation != onProbation {
				t.Errorf("%s, %s: %d endpoints, %d on probation; want %d and %d", name, when, s.Size, s.OnProbation, size, onProbation)
			}
		}
		nodes[3].SetStatus(Busy)
		update(t, b, nil)
		sequential(t, b, 10)
		expect("none listed", 3, 3)
		nodes[2].SetStatus(Busy)
		expect("one failed", 2, 2)
		clock.Add(59 * time.Second)
		update(t, b, endpoints(1))
		expect("one listed again", 2, 1)
		clock.Add(time.Second)
		if pick(t, b).Node() != nodes[0] {
			t.Errorf("%s: the endpoint that is listed again has lost its node", name)
		}
		expect("time over", 1, 0)
		b.Close()
		expect("closed", 0, 0)
	}
}

func TestProbation_aRetryGoesToAListedEndpoint(t *testing.T) {
	for name, c := range policies() {
		c.Probation = time.Minute
		b, _ := newTest(t, c, 30)
		update(t, b, endpoints(1))
		nodes := b.Nodes()
		if p, err := b.PickAvoiding(nodes[1:2]); err != nil || p.Node() != nodes[0] {
			t.Errorf("%s: %v, %v", name, p, err)
		}
	}
}
