// Package eventlog keeps a worker from logging the same event again and again.
package eventlog
