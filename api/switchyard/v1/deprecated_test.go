package switchyardv1_test

import (
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestFormerGetters_readTheRenamedFields(t *testing.T) {
	for forward, name := range map[v1.Forward]string{v1.Forward_FORWARD_TO_PARENT: "HOP_LENT", v1.Forward_FORWARD_TO_CHILD: "HOP_PULLED"} {
		hop := (&v1.PartitionHeader{Forward: forward}).GetHop()
		if v1.Hop_name[int32(hop)] != name || v1.Hop_value[name] != int32(hop) || (hop == v1.Hop_HOP_LENT) != (name == "HOP_LENT") {
			t.Errorf("%v is hop %d, want %s", forward, hop, name)
		}
	}
	if got := (&v1.DiscoverResponse{MetadataSum: 7}).GetFacts(); got != 7 {
		t.Errorf("facts %d", got)
	}
	if r := (&v1.TransferResponse_Reply{ReceiverState: 2, Outcome: 3}); r.GetStanding() != 2 || r.GetVerdict() != 3 {
		t.Errorf("standing %d, verdict %d", r.GetStanding(), r.GetVerdict())
	}
}
