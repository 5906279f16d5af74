// Package clustercmd has the commands that set up and upgrade a cluster.
package clustercmd
