// Package meter measures what the rows of a partition do not show: how long its tasks run, how fast they arrive, and
// which workers it has. The state machine feeds it, and forecasts read it. It is pure.
package meter
