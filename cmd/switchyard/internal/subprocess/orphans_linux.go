package subprocess

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// children are the processes that this package has started and will wait for. All other children are orphans.
var children = struct {
	starting sync.RWMutex // is read-locked from the start of a child until it is in pids
	mu       sync.Mutex
	pids     map[int]int    // counts, since a number can be reused before waitChild has returned
	changed  chan os.Signal // wakes ReapOrphans
}{pids: map[int]int{}, changed: make(chan os.Signal, 1)}

// ReapOrphans does the duty of an init process until stop is called. PID 1 of a container, or a subreaper, inherits
// the processes whose parents have ended. Unless it waits for them, they stay zombies and use up the process limit.
//
// In any other process it does nothing. The program must start no processes except through this package.
func ReapOrphans() (stop func()) {
	if !inheritsOrphans() {
		return func() {}
	}
	signal.Notify(children.changed, unix.SIGCHLD)
	done := make(chan struct{})
	var reaper sync.WaitGroup
	reaper.Go(func() {
		for {
			for reapOrphan() {
			}
			select {
			case <-children.changed:
			case <-done:
				return
			}
		}
	})
	return func() {
		signal.Stop(children.changed)
		close(done)
		reaper.Wait()
	}
}

func inheritsOrphans() bool {
	var subreaper int32
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&subreaper)), 0)
	return os.Getpid() == 1 || errno == 0 && subreaper != 0
}

// reapOrphan waits for the first child that has ended, if it is an orphan. Taking the exit status of any other would
// fail its task. That one hides those behind it, so waitChild has the reaper look again.
func reapOrphan() bool {
	pid := endedChild()
	if pid == 0 || isOwn(pid) {
		return false
	}
	// It may be so quick a command that it has ended before startChild could note it.
	children.starting.Lock()
	defer children.starting.Unlock()
	if isOwn(pid) {
		return false
	}
	_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // fails if it was a command that has been waited for since
	return true
}

// endedChild returns a child that has ended, or 0, and leaves its exit status in place.
func endedChild() int {
	var info unix.Siginfo
	if unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != nil {
		return 0
	}
	// Siginfo hides the union that has the process. It follows three numbers, and is aligned like a pointer.
	return int((*struct {
		_   [3]int32
		_   [0]uintptr
		pid int32
	})(unsafe.Pointer(&info)).pid)
}

func isOwn(pid int) bool {
	children.mu.Lock()
	defer children.mu.Unlock()
	return children.pids[pid] > 0
}

// startChild starts a process whose exit status is left for waitChild.
func startChild(cmd *exec.Cmd) error {
	children.starting.RLock()
	defer children.starting.RUnlock()
	if err := cmd.Start(); err != nil {
		return err
	}
	children.mu.Lock()
	defer children.mu.Unlock()
	children.pids[cmd.Process.Pid]++
	return nil
}

func waitChild(cmd *exec.Cmd) error {
	pid := cmd.Process.Pid
	err := cmd.Wait()
	children.mu.Lock()
	defer children.mu.Unlock()
	if children.pids[pid]--; children.pids[pid] == 0 {
		delete(children.pids, pid)
	}
	select {
	case children.changed <- unix.SIGCHLD:
	default:
	}
	return err
}
