// Package otlptest is a collector for tests: it receives spans by OTLP over HTTP, and keeps them.
package otlptest
