// Package digest pairs the children of a gather with their entries in a journal, whatever order a replay lists them in.
package digest
