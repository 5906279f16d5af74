// Package retry decides whether, when and where a failed request is sent again.
//
//   - [Schedule] and [Backoff] determine the pause before the next attempt.
//   - [Class] is the outcome of an attempt.
//   - [Rule] determines how often each kind of error is retried. Rules can be combined.
//   - [Budget] limits retries, and can be shared.
//   - [Policy], [Retrier] and [Call] handle a logical request with all its attempts.
//   - [Hedger] and [Digest] decide when to send a backup request.
//   - [Admission] stops a client from sending requests to servers that refuse them.
//   - [Attempt] carries information between an attempt and the balancer below it.
//
// The package reads no clock, starts no timer and generates no random numbers.
// The caller passes in the time and random numbers, and does the waiting.
// Package retry/grpcretry is the adapter for gRPC, and package httpclient for
// net/http. Package retry/pace does the waiting for loops of your own.
//
// docs/libraries/balancing.md explains how the parts work together, and how they differ from
// Twitter's Finagle, on which the design is based.
package retry
