// Package alertscmd has the command alerts.
package alertscmd
