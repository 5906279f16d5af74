package matching

import (
	crand "crypto/rand"
	"math/rand/v2"
)

// unpredictable returns a generator whose next numbers cannot be derived from earlier ones, which workers see in their lease tokens.
func unpredictable() *rand.Rand {
	var seed [32]byte
	crand.Read(seed[:])
	return rand.New(rand.NewChaCha8(seed))
}
