package archive

import "testing"

// The compressor and the decompressor are shared, and make channels when they are first used. That must not happen in a bubble.
func TestMain(m *testing.M) {
	if _, err := decompressor().DecodeAll(compressor().EncodeAll([]byte("first"), nil), make([]byte, 0, 16)); err != nil {
		panic(err)
	}
	m.Run()
}
