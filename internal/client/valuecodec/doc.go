// Package valuecodec passes stored values through a client's codecs, as docs/reference/envelopes.md defines.
package valuecodec
