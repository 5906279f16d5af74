package balance

import "testing"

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
