package pgtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Freeze makes the server hang, as one on a lost machine does, until it is stopped or killed.
func (s *Server) Freeze() error {
	pids := []int{s.process.Pid}
	s.thaw = func() {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
	if err := s.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	// Each of its processes has a group of its own. One that is gone needs no signal.
	files, err := filepath.Glob("/proc/[0-9]*/status")
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), fmt.Sprintf("\nPPid:\t%d\n", s.process.Pid)) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
			_ = syscall.Kill(pid, syscall.SIGSTOP)
		}
	}
	return err
}
