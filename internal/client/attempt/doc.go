// Package attempt is what steps and push need of a worker, kept out of the public API. A handler's context leads to it.
package attempt
