//go:build !unix

package subprocess

import (
	"io"
	"os/exec"
)

// Guard does nothing here, where there are no process groups.
type Guard struct{}

// StartGuard returns nil, which is a Guard that does nothing.
func StartGuard(...string) (*Guard, error) { return nil, nil }

// Close does nothing.
func (*Guard) Close() {}

func (*Guard) begin(*exec.Cmd) uint64 { return 0 }
func (*Guard) began(uint64, int)      {}
func (*Guard) killStrays(uint64)      {}
func (*Guard) end(uint64)             {}

// KillLeft reads until the worker has ended.
func KillLeft(worker io.Reader) error {
	_, err := leftRuns(worker)
	return err
}
