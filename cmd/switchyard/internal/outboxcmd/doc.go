// Package outboxcmd has the commands for tasks that applications add in their own transactions.
package outboxcmd
