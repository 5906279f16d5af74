package engine

import "github.com/switchyard-dev/switchyard/internal/base/feature"

// Leveled is a Machine whose rows record a feature level. The engine notes that level where a program finds it before it
// opens anything else, so that one which does not support it can leave the data alone.
type Leveled interface {
	Machine
	// Level returns the level of the rows, or 0 if they record none. Only Reset and commands on bucket 0 change it.
	Level() feature.Level
}

// Inspector looks at stored data before an engine opens it. An error means that this program cannot use the data.
type Inspector interface {
	// InspectRows is called once, unless the rows are missing or damaged. Errors of r need not be returned.
	InspectRows(r Reader) error
	// InspectCommand is called for each command of the log that the rows do not include yet. It must keep nothing of cmd.
	InspectCommand(cmd *Command) error
}
