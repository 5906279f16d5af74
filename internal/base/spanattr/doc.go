// Package spanattr has the names that the spans of producers, servers and workers share.
package spanattr
