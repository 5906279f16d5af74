// Package monitor is how the shop's operator hears of problems: a receiver for the cluster's webhooks, and a real Prometheus with
// the rules of deploy/prometheus. It records what they say, for the audit.
package monitor
