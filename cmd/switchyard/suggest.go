package main

import (
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
)

// Commands that the output suggests. People paste them without reading, so each must reach the server and the namespace
// of the command that printed it.

// connectionFlags are the global flags that decide which server is called, and as whom.
var connectionFlags = []string{"profile", "address", "admin-address", "ca", "client-cert", "client-key"}

// command returns the line for a command that acts in the namespace. args are its arguments, followed by its flags.
func (a *app) command(name string, args ...string) string {
	return a.program(true) + " " + name + shellWords(args)
}

// serverCommand is command for those to which the namespace means nothing.
func (a *app) serverCommand(name string, args ...string) string {
	return a.program(false) + " " + name + shellWords(args)
}

// adoptCommand completes a line that the server suggests, which names the namespace unless that is the default one.
func (a *app) adoptCommand(line string) string {
	if rest, ok := strings.CutPrefix(line, "switchyard "); ok {
		return a.program(a.namespace == switchyard.DefaultNamespace) + " " + rest
	}
	return line
}

// program returns the name of the program with the global flags to repeat. The environment and the current profile will
// apply again by themselves, but another namespace is always named, since a mistake there acts on another queue.
func (a *app) program(inNamespace bool) string {
	line := "switchyard"
	for _, name := range connectionFlags {
		if f := a.globals.Lookup(name); f.Changed {
			line += " --" + name + " " + forecast.ShellWord(f.Value.String())
		}
	}
	if inNamespace && (a.namespace != switchyard.DefaultNamespace || a.globals.Changed("namespace")) {
		line += " -n " + forecast.ShellWord(a.namespace)
	}
	return line
}

// shellWords quotes arguments and flags, each after a space.
func shellWords(args []string) (text string) {
	// The name of a queue can look like a flag. Then the real flags go first, and -- ends them.
	if len(args) > 0 && strings.HasPrefix(args[0], "-") {
		n := 1
		for n < len(args) && !strings.HasPrefix(args[n], "--") {
			n++
		}
		args = slices.Concat(args[n:], []string{"--"}, args[:n])
	}
	for _, arg := range args {
		text += " " + forecast.ShellWord(arg)
	}
	return text
}
