package system

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Usage is the processes of a server at one moment.
type Usage struct {
	nodes [][]int // the process IDs of each
}

// OwnUsage is that of this process, which has all the clients.
func OwnUsage() Usage { return Usage{[][]int{{os.Getpid()}}} }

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
	var u Usage
	for _, p := range roots {
		pids := []int{p.Pid()}
		for i := 0; i < len(pids); i++ {
			pids = append(pids, children[pids[i]]...)
		}
		u.nodes = append(u.nodes, pids)
	}
	return u
}

// CPU returns the CPU time that the processes have used so far, with that of their
// children that have ended. PostgreSQL starts one for each connection and each autovacuum.
func (u Usage) CPU() (sum time.Duration) {
	for _, cpu := range u.NodeCPU() {
		sum += cpu
	}
	return sum
}

// NodeCPU is CPU for each node. A database counts as one.
func (u Usage) NodeCPU() []time.Duration {
	each := make([]time.Duration, len(u.nodes))
	for i, pids := range u.nodes {
		for _, pid := range pids {
			each[i] += cpuTime(pid) + endedChildrenTime(pid)
		}
	}
	return each
}

// DiskBytes returns what all programs have written to the device of a directory, or 0 if it has no device of its own.
// The counters of processes omit the file system's journal, and count a whole folio for a change to one block of it.
func DiskBytes(dir string) int64 {
	var stat unix.Stat_t
	if unix.Stat(dir, &stat) != nil {
		return 0
	}
	b, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	var sectors int64
	if fields := bytes.Fields(b); len(fields) > 6 {
		_, _ = fmt.Sscan(string(fields[6]), &sectors)
	}
	return sectors * 512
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
	pids := slices.Concat(u.nodes...)
	if len(pids) == 1 {
		file, field = "status", "VmRSS:"
	}
	var kb int
	for _, pid := range pids {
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
