package switchyardv1

import "testing"

func TestFormerGetters_readTheRenamedFields(t *testing.T) {
	for forward, name := range map[Forward]string{Forward_FORWARD_TO_PARENT: "HOP_LENT", Forward_FORWARD_TO_CHILD: "HOP_PULLED"} {
		hop := (&PartitionHeader{Forward: forward}).GetHop()
		if Hop_name[int32(hop)] != name || Hop_value[name] != int32(hop) || (hop == Hop_HOP_LENT) != (name == "HOP_LENT") {
			t.Errorf("%v is hop %d, want %s", forward, hop, name)
		}
	}
	if got := (&DiscoverResponse{MetadataSum: 7}).GetFacts(); got != 7 {
		t.Errorf("facts %d", got)
	}
	if r := (&TransferResponse_Reply{ReceiverState: 2, Outcome: 3}); r.GetStanding() != 2 || r.GetVerdict() != 3 {
		t.Errorf("standing %d, verdict %d", r.GetStanding(), r.GetVerdict())
	}
}
