// Package outboxid recognises the IDs of tasks that were added to an application's outbox, and may not have reached the server yet.
package outboxid
