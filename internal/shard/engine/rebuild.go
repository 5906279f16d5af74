package engine

// Rebuild is the progress of a member that gets a copy of the rows, and then the log since that copy.
type Rebuild struct {
	Phase RebuildPhase
	// CopiedBytes and TotalBytes are of the latest copy. Tables that the member has kept count as copied.
	CopiedBytes, TotalBytes int64
	// Copies is how many copies were started. One that is resumed counts once.
	Copies uint32
}

// RebuildPhase is how far a rebuild has come. The API shows the values.
type RebuildPhase string

// The phases of a rebuild.
const (
	RebuildCopying     RebuildPhase = "copying"
	RebuildInterrupted RebuildPhase = "interrupted"
	RebuildInstalling  RebuildPhase = "installing"
	RebuildCatchingUp  RebuildPhase = "catching_up"
)
