// Package cronwords says common cron expressions in English. It leaves the others alone, because a wrong sentence is worse
// than none.
package cronwords
