// Package limitrow stores named limits. Those of a namespace are in one bucket, as a v1.StoredLimit under "namespace NUL name". All of it
// needs feature.Limits.
package limitrow
