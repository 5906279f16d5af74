// Package keys is the folder of task keys and fairness keys, and has their tests.
//
//	keygate                   decides which tasks of a key may run: concurrency per key, and ordered groups
//	partition/key*.go         carries that out
//	partition/ready           decides the turns, weights and rate limits of fairness keys
//	routing/keyhome           decides which partition has a key
package keys
