// Package report describes the machine, keeps results as JSON, and makes the tables and the plot.
package report
