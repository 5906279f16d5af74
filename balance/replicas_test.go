package balance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReplicas_aRetryPrefersAnotherAddress(t *testing.T) {
	for _, policy := range []Policy{P2C{}, Heap{}, RoundRobin{}, Aperture{Min: 3}} {
		b, _ := newTest(t, Config{Policy: policy}, 0)
		update(t, b, []Endpoint{{Address: "a"}, {Address: "a", Replica: 1}, {Address: "b"}})
		nodes := b.Nodes()
		for _, want := range []*Node{nodes[2], nodes[1]} {
			for range 20 {
				if p, err := b.PickAvoiding(nodes[:1]); err != nil || p.Node() != want {
					t.Fatalf("%s did not pick %v: %v", policy.Name(), want.Endpoint(), err)
				}
			}
			if n := testing.AllocsPerRun(20, func() { _, _ = b.PickAvoiding(nodes[:1]) }); n != 0 {
				t.Errorf("%s: %v allocations", policy.Name(), n)
			}
			want.SetStatus(Busy)
		}
	}
}

func TestReplicas_ofASingleAddressDoNotFailFast(t *testing.T) {
	b, _ := newTest(t, Config{FailFast: &FailFast{}}, 0)
	update(t, b, []Endpoint{{Address: "a"}, {Address: "a", Replica: 1}})
	send(t, b, Unreachable)
	if n := b.Stats().Ejected; n != 0 {
		t.Errorf("%d ejected", n)
	}
}

func TestReplicas_areSpreadOverTheRing(t *testing.T) {
	for _, keep := range []bool{false, true} {
		b, _ := newTest(t, Config{Policy: Aperture{Peer: Peer{3, 100}, KeepOrder: keep}}, 0)
		var list []Endpoint
		for i := range 20 * 16 {
			list = append(list, Endpoint{Address: string(rune('a' + i/16)), Replica: i % 16})
		}
		update(t, b, list)
		servers := map[string]bool{}
		for _, e := range (*b.dist.Load()).entries() {
			servers[e.node.Address()] = true
		}
		if len(servers) < defaultRingMin {
			t.Errorf("keep order %v: the aperture has %v", keep, servers)
		}
	}
}

func TestAperture_aRetryGoesOutsideRatherThanBack(t *testing.T) {
	b, _ := newTest(t, Config{Policy: Aperture{}}, 5)
	var avoid []*Node
	for i := range 5 {
		p, err := b.PickAvoiding(avoid)
		if err != nil || p.Node().Load() != 1 || p.Spare() != (i > 0) {
			t.Fatalf("attempt %d: %+v, %v", i, p, err)
		}
		avoid = append(avoid, p.Node())
	}
}

func TestReplicas_areEjectedAndRevivedTogether(t *testing.T) {
	for name, c := range policies() {
		c.Accrual = ConsecutiveFailures(5, ConstantEjectionTime(time.Minute))
		b, clock := newTest(t, c, 0)
		list := []Endpoint{{Address: "a"}, {Address: "a", Replica: 1}, {Address: "a", Replica: 2}}
		update(t, b, list[:2])
		for range 5 {
			send(t, b, Failure)
		}
		update(t, b, list[1:])
		require.Zero(t, b.Stats().Open, name)
		clock.Add(time.Minute)
		probe := pick(t, b)
		require.Zero(t, b.Stats().Open, "%s: one probe is enough", name)
		probe.Done(Success)
		require.Equal(t, 2, b.Stats().Open, name)
	}
}
