// Package backupcmd has the commands "backup" and "restore". They carry rows between a node's backup service and an archive.
package backupcmd
