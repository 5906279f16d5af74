// Package verdict is what a simulated run reports to the search that has started it.
package verdict
