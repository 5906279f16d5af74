// Package shardcmd has the commands that manage the sharded store.
package shardcmd
