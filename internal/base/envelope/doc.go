// Package envelope reads and writes the stored form of a value that a client's codecs have encoded. It knows no keys and no store.
// docs/reference/envelopes.md defines the form.
package envelope
