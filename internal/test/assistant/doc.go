// Package assistant runs examples/assistant, deploys other versions of it, and plays its users. Package audit judges the outcome.
package assistant
