// Package explaincmd has the commands that diagnose queues and tasks: explain and top.
package explaincmd
