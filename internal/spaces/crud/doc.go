// Package crud carries the operations of package table from a client to the buckets: it has the
// store functions that every node offers for them, and their calls. The functions know nothing of
// a program's declarations, so they work for any schema.
package crud
