package harness

import (
	"cmp"
	"os/exec"
	"syscall"
)

// tie makes a command end with this process. It gets a group of its own, so that its children can be found, and so that
// Ctrl-C reaches only this process, which may want to end it in order.
func tie(cmd *exec.Cmd) {
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	cmd.SysProcAttr.Setpgid = true
}

func (p *Process) killGroup() { _ = syscall.Kill(-p.Pid(), syscall.SIGKILL) } // It may be empty.
