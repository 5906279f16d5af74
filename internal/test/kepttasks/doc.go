// Package kepttasks tests and measures the history of ended tasks on clusters of real processes.
package kepttasks
