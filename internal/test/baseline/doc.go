// Package baseline checks that what a release offered to programs is still there.
//
// A test describes one part of the interface as lines, each with one fact: a flag and its type, a JSON field, a metric.
// The lines of the releases are in a sorted file. New lines pass, and a recorded line that no longer holds fails.
// `make baselines` runs the tests named TestBaseline_… with -baseline.record, which adds lines and never removes or
// changes one.
package baseline
