// Package erasurerow stores erasures. Those of all namespaces are in one bucket, so that a single read finds the unfinished ones.
//
//	'e' namespace NUL id              a v1.StoredErasure
//	'u' namespace NUL id              that erasure has not ended
//	'o' namespace NUL id NUL page     a v1.StoredObjects
//
// All of it needs feature.Erasure.
package erasurerow
