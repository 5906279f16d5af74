// Package traceexport sends the spans of a node or a command to a collector, by OTLP over HTTP.
package traceexport
