package cli

import (
	"strings"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Commands that the output suggests. People paste them without reading, so each must reach the server and the namespace
// of the command that printed it.

// connectionFlags are the global flags that decide which server is called, and as whom.
var connectionFlags = []string{"profile", "address", "admin-address", "ca", "client-cert", "client-key", keyFileFlag}

// Command returns the line for a command that acts in the namespace. args are its arguments, followed by its flags.
func (a *App) Command(name string, args ...string) string {
	return a.program(true) + " " + name + shellWords(args)
}

// ServerCommand is like Command, for commands that ignore the namespace.
func (a *App) ServerCommand(name string, args ...string) string {
	return a.program(false) + " " + name + shellWords(args)
}

// AdoptCommand completes a line that the server suggests, which names the namespace unless that is the default one.
func (a *App) AdoptCommand(line string) string {
	if rest, ok := strings.CutPrefix(line, "switchyard "); ok {
		return a.program(a.Namespace == switchyard.DefaultNamespace) + " " + rest
	}
	return line
}

// program returns the name of the program with the global flags to repeat. The environment and the current profile will
// apply again automatically, but a non-default namespace is always named, since a mistake there acts on another queue.
func (a *App) program(inNamespace bool) string {
	line := "switchyard"
	for _, name := range connectionFlags {
		if f := a.globals.Lookup(name); f.Changed {
			line += " --" + name + " " + text.ShellWord(f.Value.String())
		}
	}
	if inNamespace && (a.Namespace != switchyard.DefaultNamespace || a.globals.Changed("namespace")) {
		line += " -n " + text.ShellWord(a.Namespace)
	}
	return line
}

// shellWords quotes arguments and flags, each after a space.
func shellWords(words []string) string {
	// The first word is an argument even if it looks like a flag, as the name of a queue can.
	n := min(len(words), 1)
	if n == 0 || !strings.HasPrefix(words[0], "-") {
		return text.ShellArgs(nil, words...)
	}
	for n < len(words) && !strings.HasPrefix(words[n], "--") {
		n++
	}
	return text.ShellArgs(words[:n], words[n:]...)
}
