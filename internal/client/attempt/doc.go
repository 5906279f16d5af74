// Package attempt is what package steps needs of a worker, kept out of the public API. A handler's context leads to it.
package attempt
