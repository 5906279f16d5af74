// Package redact removes API keys and tokens from texts. People paste them into the wrong field,
// from where they would reach errors, logs and the audit log.
package redact
