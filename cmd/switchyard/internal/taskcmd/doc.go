// Package taskcmd has the commands that add, find and change tasks: add, call, task, operation and schedule.
package taskcmd
