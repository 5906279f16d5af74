// Package tuple encodes Go values so that their bytes sort like the values. No encoding is a prefix
// of another of the same type, so encodings can be joined to keys of several parts. Equal values have
// equal bytes, which replicas rely on. The encoding is on disk and must never change:
//
//	bool             0 or 1
//	integers         8 bytes, big endian; signed ones with the sign bit inverted
//	floats           the bits of a float64, all inverted if it is negative, otherwise only the sign
//	string, []byte   the bytes, with 0 as 0 255; then 0 1
//	[n]byte          the bytes
//	time.Time        Unix seconds and nanoseconds, as signed integers
//	pointer          0 for nil, or 1 and the value
//	slice, map       1 before each element, or each key and value in the order of the keys; then 0
//	struct           the fields that exist in a version; see Fields
package tuple
