package switchyard

// AddSharing is the former name of AddBatching.
//
// Deprecated: Use [AddBatching].
type AddSharing = AddBatching

// WithAddSharing is the former name of WithAddBatching.
//
// Deprecated: Use [WithAddBatching].
func WithAddSharing(sharing AddSharing) DialOption { return WithAddBatching(sharing) }
