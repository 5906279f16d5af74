//go:build !linux

package subprocess

import "os/exec"

// ReapOrphans does nothing here: only on Linux is a worker the first process of a container.
func ReapOrphans() (stop func()) { return func() {} }

func startChild(cmd *exec.Cmd) error { return cmd.Start() }

func waitChild(cmd *exec.Cmd) error { return cmd.Wait() }
