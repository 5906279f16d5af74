// Package queuecmd has the commands that manage queues and namespaces.
package queuecmd
