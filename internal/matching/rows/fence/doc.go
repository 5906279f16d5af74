// Package fence has the functions that run in the store for the owner of a partition. Taking a partition increments its
// range ID, and a write or a deletion with an older one is rejected. So if two nodes both believe that they own a
// partition, only one can change it.
package fence
