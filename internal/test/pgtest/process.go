package pgtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// patience is for what hangs, not for a busy machine.
const patience = 2 * time.Minute

// ErrMissing says that PostgreSQL or PgBouncer is not installed.
var ErrMissing = errors.New("not installed")

// find looks on PATH, and then where Debian puts the program. Of several versions it takes the newest.
func find(program string) (string, error) {
	places, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + program)
	slices.Reverse(places)
	for _, place := range slices.Concat([]string{program}, places, []string{"/usr/sbin/" + program}) {
		if path, err := exec.LookPath(place); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is %w", program, ErrMissing)
}

// An owner is the user who stands in for root.
type owner struct{ uid, gid int }

// A home is the directory and the address of a server, and its process while it runs.
type home struct {
	dir, addr string
	release   func()
	owner     *owner // nil unless this process is root's
	process   *os.Process
	ended     chan struct{}
	thaw      func() // nil unless it is frozen
}

// newHome makes a directory in parent, or among the temporary files if parent is empty.
func newHome(parent string) (h home, err error) {
	if parent == "" {
		parent = os.TempDir()
	}
	if parent, err = filepath.Abs(parent); err != nil {
		return h, err
	}
	if err = os.MkdirAll(parent, 0o755); err != nil {
		return h, err
	}
	if h.addr, h.release, err = ports.Reserve(); err != nil {
		return h, err
	}
	if h.dir, err = os.MkdirTemp(parent, "pgtest-"); err == nil && os.Geteuid() == 0 {
		err = h.handOver()
	}
	if err != nil {
		h.remove()
	}
	return h, err
}

// handOver gives the directory to an ordinary user, and lets that user through the temporary directories above it.
func (h *home) handOver() error {
	u, err := user.Lookup("postgres")
	if err != nil {
		if u, err = user.Lookup("nobody"); err != nil {
			return err
		}
	}
	h.owner = &owner{}
	h.owner.uid, _ = strconv.Atoi(u.Uid)
	h.owner.gid, _ = strconv.Atoi(u.Gid)
	for dir := filepath.Dir(h.dir); strings.HasPrefix(dir, filepath.Clean(os.TempDir())+"/"); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			if err := os.Chmod(dir, info.Mode()|0o001); err != nil {
				return err
			}
		}
	}
	return os.Chown(h.dir, h.owner.uid, h.owner.gid)
}

func (h *home) remove() {
	h.release()
	_ = os.RemoveAll(h.dir)
}

// Addr returns the host and port. They stay the same across restarts.
func (h *home) Addr() string { return h.addr }

func (h *home) port() string { return h.addr[strings.LastIndex(h.addr, ":")+1:] }

// Log returns what the server has logged.
func (h *home) Log() string {
	log, _ := os.ReadFile(filepath.Join(h.dir, "log"))
	return string(log)
}

func (h *home) write(name, text string) error {
	path := filepath.Join(h.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil || h.owner == nil {
		return err
	}
	return os.Chown(path, h.owner.uid, h.owner.gid)
}

func (h *home) command(program string, args ...string) (*exec.Cmd, error) {
	path, err := find(program)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.SysProcAttr, cmd.Env = h.dir, attributes(h.owner), []string{"LC_ALL=C", "PATH=" + os.Getenv("PATH")}
	return cmd, nil
}

// run runs a program to its end.
func (h *home) run(program string, args ...string) error {
	cmd, err := h.command(program, args...)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // Linux ends the program with the thread that started it.
	defer runtime.UnlockOSThread()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}

// serve starts a server and waits until it answers at url.
func (h *home) serve(url, program string, args ...string) error {
	cmd, err := h.command(program, args...)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(h.dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // as in run
		defer runtime.UnlockOSThread()
		defer close(ended)
		started <- cmd.Start()
		_ = cmd.Wait()
	}()
	if err := <-started; err != nil {
		return err
	}
	h.process, h.ended = cmd.Process, ended
	return h.await(url, "select true")
}

// await repeats a query until it returns true.
func (h *home) await(url, query string) error {
	tick, timeout := time.NewTicker(10*time.Millisecond), time.After(patience)
	defer tick.Stop()
	for {
		var ok bool
		err := Query(url, query, &ok)
		if ok {
			return nil
		}
		select {
		case <-tick.C:
		case <-h.ended:
			return fmt.Errorf("the server at %s has ended:\n%s", h.addr, h.Log())
		case <-timeout:
			return errors.Join(fmt.Errorf("waited in vain for %q at %s:\n%s", query, h.addr, h.Log()), err)
		}
	}
}

// end signals the server, if it runs, and waits for its end.
func (h *home) end(signal os.Signal) error {
	if h.process == nil {
		return nil
	}
	_ = h.process.Signal(signal)
	if h.thaw != nil {
		h.thaw()
		h.thaw = nil
	}
	select {
	case <-h.ended:
		h.process = nil
		return nil
	case <-time.After(patience):
		return fmt.Errorf("the server at %s does not end:\n%s", h.addr, h.Log())
	}
}
