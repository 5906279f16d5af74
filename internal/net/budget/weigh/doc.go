// Package weigh estimates how much memory a request will take once it is decoded, without decoding it.
//
// The size of a request says little about that: an empty task is two bytes on the wire and hundreds in memory. Malformed input
// is weighed as far as a decoder would get; reporting the error is left to the decoder.
package weigh
