package rows

import "fmt"

// KnownArgs returns an error for arguments in a version that this program does not know; see
// storage.Registry.RegisterVersioned. Whatever else is wrong with them is the function's own error.
func KnownArgs(args []byte) error {
	if len(args) > 0 && args[0] != WriteVersion {
		return fmt.Errorf("matching: the arguments have version %d, but this program supports only version %d", args[0], WriteVersion)
	}
	return nil
}
