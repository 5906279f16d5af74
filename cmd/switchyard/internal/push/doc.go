// Package push posts tasks to an application, signed according to Standard Webhooks, and judges its answers.
package push
