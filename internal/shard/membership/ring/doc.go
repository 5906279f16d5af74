// Package ring assigns keys to servers by consistent hashing, so that only few keys move when a
// server joins or leaves. A Ring is created from a list of servers and never changes.
//
// Each server has 100 points on a circle of 32-bit hashes (FarmHash Fingerprint32). A key belongs
// to the server of the first point at or after the hash of the key. LookupN continues from there to
// the next distinct servers. The assignment is the same as that of ringpop in Temporal, whose test
// vectors are also used here.
//
// Source: Karger et al., "Consistent Hashing and Random Trees", STOC 1997.
package ring
