// Package cli holds what all commands share: global flags, profiles, connections, output and exit codes.
//
// JSON output is a contract: fields can be added, but never renamed or removed. Times are RFC 3339 in UTC, durations
// are seconds, and unknown values are omitted.
package cli
