//go:build !linux

package harness

import (
	"os"
	"os/exec"
)

func tie(*exec.Cmd) {}

func (p *Process) killGroup() { _ = p.Signal(os.Kill) } // It may have ended.
