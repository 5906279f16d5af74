// Package adds sends the adds of concurrent callers in shared requests. The callers encode their own tasks, and decide about retries.
package adds
