//go:build !unix

package server

import "os"

// descriptorLimit is how many file descriptors the process may have; there is no limit here.
func descriptorLimit() uint64 { return 1 << 30 }

// writable can only tell here whether the path exists.
func writable(path string) error {
	_, err := os.Stat(path)
	return err
}
