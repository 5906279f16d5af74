package switchyardv1

//lint:file-ignore ST1003 These are the names that protoc gave them.

// A number in a message can have only one name, so the renamed fields of messages between nodes keep
// only their getters.

// Hop is the former name of Forward.
//
// Deprecated: Use [Forward].
type Hop = Forward

// The former names of the values of Forward.
//
// Deprecated: Use the constants of [Forward].
const (
	Hop_HOP_UNSPECIFIED = Forward_FORWARD_UNSPECIFIED
	Hop_HOP_LENT        = Forward_FORWARD_TO_PARENT
	Hop_HOP_PULLED      = Forward_FORWARD_TO_CHILD
)

// The values of Hop by their former names.
//
// Deprecated: Use [Forward_name] and [Forward_value].
var (
	Hop_name  = map[int32]string{0: "HOP_UNSPECIFIED", 1: "HOP_LENT", 2: "HOP_PULLED"}
	Hop_value = map[string]int32{"HOP_UNSPECIFIED": 0, "HOP_LENT": 1, "HOP_PULLED": 2}
)

// GetHop is the former name of GetForward.
//
// Deprecated: Use [PartitionHeader.GetForward].
func (x *PartitionHeader) GetHop() Hop { return x.GetForward() }

// GetFacts is the former name of GetMetadataSum.
//
// Deprecated: Use [DiscoverResponse.GetMetadataSum].
func (x *DiscoverResponse) GetFacts() uint64 { return x.GetMetadataSum() }

// GetStanding is the former name of GetReceiverState.
//
// Deprecated: Use [TransferResponse_Reply.GetReceiverState].
func (x *TransferResponse_Reply) GetStanding() uint32 { return x.GetReceiverState() }

// GetVerdict is the former name of GetOutcome.
//
// Deprecated: Use [TransferResponse_Reply.GetOutcome].
func (x *TransferResponse_Reply) GetVerdict() uint32 { return x.GetOutcome() }
