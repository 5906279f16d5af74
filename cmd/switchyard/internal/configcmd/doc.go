// Package configcmd has the command that checks a configuration file.
package configcmd
