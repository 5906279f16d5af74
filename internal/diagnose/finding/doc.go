// Package finding is the vocabulary of diagnosis. The rules in lag and forecast return findings and remedies, and
// only this package puts them into words. Nothing decides from those words. The package is pure.
//
// Add a cause or an action only together with a scenario that proves it, and only if it fits in one sentence.
package finding
