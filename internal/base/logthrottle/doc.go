// Package logthrottle limits how often a line is logged, so that whoever can cause it cannot fill the disk or bury other lines.
package logthrottle
