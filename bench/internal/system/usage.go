package system

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Usage is the processes of a server at one moment.
type Usage struct{ pids []int }

// OwnUsage is that of this process, which has all the clients.
func OwnUsage() Usage { return Usage{[]int{os.Getpid()}} }

func usageOf(roots ...*process) Usage {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc") // DescribeMachine has shown that it is there
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		parent := procNumber(pid, "status", "PPid:")
		children[parent] = append(children[parent], pid)
	}
	var pids []int
	for _, p := range roots {
		pids = append(pids, p.Pid())
	}
	for i := 0; i < len(pids); i++ {
		pids = append(pids, children[pids[i]]...)
	}
	return Usage{pids}
}

// CPU returns the CPU time that the processes have used so far, with that of their
// children that have ended. PostgreSQL starts one for each connection and each autovacuum.
func (u Usage) CPU() (sum time.Duration) {
	for _, pid := range u.pids {
		sum += cpuTime(pid) + endedChildrenTime(pid)
	}
	return sum
}

// endedChildrenTime adds cutime and cstime of proc_pid_stat(5).
func endedChildrenTime(pid int) time.Duration {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	var user, kernel time.Duration
	if fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:]); len(fields) > 14 {
		_, _ = fmt.Sscan(string(fields[13])+" "+string(fields[14]), &user, &kernel)
	}
	return (user + kernel) * 10 * time.Millisecond
}

// cpuTime reads the clock that clock_getcpuclockid(3) names. /proc counts in steps of 10 ms.
func cpuTime(pid int) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// ResidentMB returns the resident memory, mapped files included. Pages that
// several processes share count once.
func (u Usage) ResidentMB() float64 {
	file, field := "smaps_rollup", "Pss:"
	if len(u.pids) == 1 {
		file, field = "status", "VmRSS:"
	}
	var kb int
	for _, pid := range u.pids {
		kb += procNumber(pid, file, field)
	}
	return float64(kb) * 1024 / 1e6
}

// procNumber returns a field of a file of /proc, or 0 if the process has ended.
func procNumber(pid int, file, field string) (n int) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	_, rest, _ := bytes.Cut(b, []byte("\n"+field))
	_, _ = fmt.Sscan(string(rest), &n)
	return n
}
