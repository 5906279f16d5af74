// Package servercmd has the commands that run, inspect and repair one server.
package servercmd
