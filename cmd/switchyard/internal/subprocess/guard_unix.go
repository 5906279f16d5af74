//go:build unix

package subprocess

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Guard is a process that outlives a killed worker, and kills its commands and their children. Otherwise they would
// overlap with the next attempts of their tasks.
//
// A nil Guard does nothing. All methods are safe for concurrent use.
type Guard struct {
	args  []string
	stop  chan struct{} // closed by Close
	ended chan struct{} // closed when the process has ended after that

	mu      sync.Mutex
	runs    map[uint64]int // of commands, with their process groups; see leftRuns
	last    uint64         // the last run's number
	process *os.Process
	pipe    *os.File // to the process
	closed  bool
}

const (
	// guardPause is the minimum time between restarts, in case the guard keeps exiting immediately.
	guardPause = time.Second
	// guardTimeout is how long the process may take to read a line, or to end. One that takes longer is killed.
	guardTimeout = 5 * time.Second
)

// StartGuard starts this program again with arguments that make it call KillLeft. If that process ends, another
// one takes its place. The caller closes the guard when no command is running any more.
func StartGuard(args ...string) (*Guard, error) {
	g := &Guard{args: args, stop: make(chan struct{}), ended: make(chan struct{}), runs: map[uint64]int{}}
	g.last = rand.Uint64() // no other worker has the same numbers
	cmd, err := g.start()
	if err != nil {
		return nil, fmt.Errorf("start the guard of the commands: %w", err)
	}
	go g.keep(cmd)
	return g, nil
}

// start starts the process and sends it all current runs.
func (g *Guard) start() (*exec.Cmd, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, os.ErrClosed
	}
	program := "/proc/self/exe" // is right even after an upgrade has replaced the file
	if _, err := os.Stat(program); err != nil {
		if program, err = os.Executable(); err != nil {
			program = os.Args[0] // Linux needs /proc for that too.
		}
	}
	read, write, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer read.Close()
	cmd := exec.Command(program, g.args...)
	cmd.Args[0] = os.Args[0]
	cmd.Stdin = read
	// If this worker is itself the command of a task, the guard must not be taken for a part of that one.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, runVariable+"=") })
	// What ends this process must not reach the guard: the terminal's signals, or a kill of this process's group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := startChild(cmd); err != nil {
		write.Close()
		return nil, err
	}
	if g.pipe != nil {
		g.pipe.Close()
	}
	g.process, g.pipe = cmd.Process, write
	for run, group := range g.runs {
		if group == 0 {
			g.tell('?', run, 0)
		} else {
			g.tell('+', run, group)
		}
	}
	return cmd, nil
}

// keep starts the process again whenever it ends, until Close.
func (g *Guard) keep(cmd *exec.Cmd) {
	defer close(g.ended)
	started := time.Now()
	for {
		if cmd != nil {
			_ = waitChild(cmd) // however it ended
		}
		select {
		case <-g.stop:
			return
		case <-time.After(guardPause - time.Since(started)):
		}
		started = time.Now()
		cmd, _ = g.start() // if it fails, for lack of memory say, it may work later
	}
}

// tell writes a line to the process. The caller holds g.mu.
func (g *Guard) tell(what rune, run uint64, group int) {
	_ = g.pipe.SetWriteDeadline(time.Now().Add(guardTimeout))
	if _, err := fmt.Fprintf(g.pipe, "%c %d %d\n", what, run, group); err != nil {
		// It is dead, or stopped with a full pipe. Its replacement receives all runs.
		_ = g.process.Kill()
	}
}

// begin records that a command is about to start, and marks its environment so that it can be found.
func (g *Guard) begin(cmd *exec.Cmd) (run uint64) {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last++
	cmd.Env = append(cmd.Env, mark(g.last))
	g.runs[g.last] = 0
	g.tell('?', g.last, 0)
	return g.last
}

// began notes the process group of a command.
func (g *Guard) began(run uint64, group int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.runs[run] = group
	g.tell('+', run, group)
}

// end records that a command has exited. Processes that it left behind are no longer tracked.
func (g *Guard) end(run uint64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.runs, run)
	g.tell('-', run, 0)
}

// Close ends the guard's process and waits for that. Commands that still run are killed. It is called once.
func (g *Guard) Close() {
	if g == nil {
		return
	}
	g.mu.Lock()
	g.closed = true
	close(g.stop)
	g.pipe.Close()
	g.mu.Unlock()
	select {
	case <-g.ended:
	case <-time.After(guardTimeout):
		_ = g.process.Kill()
		<-g.ended
	}
}

// KillLeft runs in the guard process. It waits for the worker to exit, then kills any remaining commands and their children.
func KillLeft(worker io.Reader) error {
	runs, err := leftRuns(worker)
	marks := map[string]bool{}
	for run, group := range runs {
		marks[mark(run)] = true
		if group != 0 {
			_ = syscall.Kill(-group, syscall.SIGKILL) // it may have ended by itself
		}
	}
	if len(marks) > 0 {
		killMarked(marks)
	}
	return err
}

// mark is the variable that all processes of a run inherit, whichever group or session they move to.
func mark(run uint64) string { return fmt.Sprintf("%s=%d", runVariable, run) }

// killStrays kills the processes of a run that have left its process group.
func (g *Guard) killStrays(run uint64) {
	if g != nil {
		killMarked(map[string]bool{mark(run): true})
	}
}

// maxSearches limits how often killMarked looks for processes.
const maxSearches = 100

// killMarked kills the groups of all processes that were started with one of these variables. They can start others
// during a search, so it searches until it finds no new group.
func killMarked(variables map[string]bool) {
	killed := map[int]bool{}
	for range maxSearches {
		before := len(killed)
		for _, group := range markedGroups(variables) {
			_ = syscall.Kill(-group, syscall.SIGKILL)
			killed[group] = true
		}
		if len(killed) == before {
			return
		}
	}
}

// markedGroups returns the groups of all processes that were started with one of these variables. Only Linux shows them.
func markedGroups(variables map[string]bool) (groups []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ") // the pattern is right
	for _, file := range files {
		environ, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended, or is another user's
		}
		for variable := range strings.SplitSeq(string(environ), "\x00") {
			if !variables[variable] {
				continue
			}
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			if group, err := syscall.Getpgid(pid); err == nil && group > 1 {
				groups = append(groups, group)
			}
		}
	}
	return groups
}
