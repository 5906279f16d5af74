// Package lookups is the part of a partition that remembers which tasks change while someone reads the store. What such a read
// says about these tasks is out of date. Changes are recorded only during lookups, so that they cost nothing at other times.
package lookups
