// Package warnings finds the settings of queues and tasks that are valid but have no effect, alone or together with
// others. They are never refused, because a program that sets them must still run after an upgrade.
//
// The rules are here and nowhere else: clients show the texts that the server's answers carry. The package does no I/O and
// reads no clock.
package warnings
