// Package schedules has the rules of schedules: at which times they fire, what a fire does, and what a change by a
// user does. It reads no clock, and no files except for time zones.
//
// The root partition of a queue stores its schedules and says when they are due (partition/schedules.go).
// docs/guides/schedules.md describes the rules for users.
package schedules
