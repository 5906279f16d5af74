// Package webhook signs requests as Standard Webhooks says.
package webhook
