// Package benchcmd has the commands that measure and simulate load: bench and simulate.
package benchcmd
