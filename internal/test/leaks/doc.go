// Package leaks searches what a server has stored for text that should have been encrypted or erased.
package leaks
