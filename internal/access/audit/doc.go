// Package audit records who changed what, and who was refused.
//
// Events go to a log at their own level, and the latest stay in memory. Unauthenticated clients can cause
// refusals at will, so these are limited per second and never displace changes.
package audit
