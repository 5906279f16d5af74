// Package cron reads cron lines, finds their fire times in a time zone, and says them in English. It reads no clock.
//
// Schedules store their lines as text, so a line that was ever accepted must keep its meaning. One that people are
// likely to misread is therefore still parsed, and has a Doubt.
package cron
