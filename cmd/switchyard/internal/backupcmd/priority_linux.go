package backupcmd

import (
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// yield lets a node on the same machine go first. The lowest priorities would starve the backup of a busy one.
func yield() {
	const nice = 10
	runtime.GOMAXPROCS(1)
	// Linux keeps a priority for each thread, and new threads inherit it.
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		// The system call returns 20 - nice. It is only a courtesy, so errors do not matter.
		if id, err := strconv.Atoi(t.Name()); err == nil {
			if now, err := unix.Getpriority(unix.PRIO_PROCESS, id); err == nil && 20-now < nice {
				_ = unix.Setpriority(unix.PRIO_PROCESS, id, nice)
			}
		}
	}
}
