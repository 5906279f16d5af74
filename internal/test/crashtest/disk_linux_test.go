package crashtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const insideNamespace = "CRASHTEST_INSIDE_NAMESPACE"

// inNamespace runs the calling test once more, in a process with mounts of its
// own, and returns true there. Those mounts vanish with the process, whatever
// happens. Needs root or user namespaces.
func inNamespace(t *testing.T) bool {
	t.Helper()
	if os.Getenv(insideNamespace) != "" {
		if err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
			t.Fatalf("making mounts private: %v", err)
		}
		return true
	}
	harness.Program(t) // A first build must not count against the time limit below.
	again := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v", "-test.timeout", "8m")
	again.Env = append(os.Environ(), insideNamespace+"=1")
	attributes := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	if os.Getuid() != 0 {
		attributes.Cloneflags |= syscall.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	again.SysProcAttr = attributes
	out, err := again.CombinedOutput()
	t.Logf("inside a namespace:\n%s", out)
	if err != nil {
		t.Fatalf("%v (this test needs root or user namespaces to mount a small file system)", err)
	}
	if !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatal("the test did not run inside the namespace")
	}
	return false
}

// smallDisk mounts a file system of the given size.
func smallDisk(t *testing.T, megabytes int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("small", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", megabytes)); err != nil {
		t.Fatalf("mounting a small file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// fill writes a file until the disk is full and returns its name.
func fill(t *testing.T, dir string) string {
	t.Helper()
	ballast, err := os.Create(filepath.Join(dir, "ballast"))
	if err != nil {
		t.Fatal(err)
	}
	defer ballast.Close()
	for size := 1 << 20; size >= 512; {
		_, err := ballast.Write(make([]byte, size))
		switch {
		case errors.Is(err, syscall.ENOSPC):
			size /= 2
		case err != nil:
			t.Fatal(err)
		}
	}
	return ballast.Name()
}

func TestFullDisk_refusesAddsAndNothingElse(t *testing.T) {
	processTest(t)
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	disk := smallDisk(t, 400)
	n := newNode(t, filepath.Join(disk, "data"))
	n.start()
	recorder := history.NewRecorder()
	c := recorded.New(dial(t, n.Addr), recorder, "full", "producer")

	batch := func() (tasks []*switchyardv1.TaskSpec) {
		for range 100 {
			tasks = append(tasks, recorded.NewTask(300))
		}
		return tasks
	}
	for range 10 {
		if _, err := c.Add(t.Context(), batch()); err != nil {
			t.Fatal(err)
		}
	}
	await.NoError(t, "the reserve", func() error {
		_, err := os.Stat(filepath.Join(disk, "data", "reserve"))
		return err
	})
	ballast := fill(t, disk)
	refused := func() error {
		_, err := c.Add(t.Context(), batch())
		switch reason.Of(err) {
		case reason.DiskFull:
			return nil
		case "":
			return fmt.Errorf("the answer to an add is %v", err)
		}
		t.Fatalf("the answer to an add is %v", err)
		return nil
	}
	await.NoError(t, "adds to be refused", refused)

	// Nor does a refused add create a queue, which takes space too.
	other := recorded.New(dial(t, n.Addr), recorder, "other", "producer")
	if _, err := other.Add(t.Context(), batch()); reason.Of(err) != reason.DiskFull {
		t.Errorf("the answer to an add to a new queue is %v", err)
	}
	if _, err := other.Counts(t.Context()); reason.Of(err) != reason.QueueNotFound {
		t.Errorf("the new queue: %v", err)
	}
	conn := dial(t, n.Addr)
	for name, want := range map[string]string{"other": reason.DiskFull, "full": reason.QueueAlreadyExists} {
		_, err := switchyardv1.NewQueueServiceClient(conn).CreateQueue(t.Context(), &switchyardv1.CreateQueueRequest{Queue: name})
		if reason.Of(err) != want {
			t.Errorf("the answer to creating the queue %s is %v", name, err)
		}
	}
	shop := &switchyardv1.CreateNamespaceRequest{Namespace: "shop"}
	if _, err := switchyardv1.NewNamespaceServiceClient(conn).CreateNamespace(t.Context(), shop); reason.Of(err) != reason.DiskFull {
		t.Errorf("the answer to creating a namespace is %v", err)
	}

	// A disk without a free byte does not keep it from starting, nor workers from working.
	n.Kill()
	n.start()
	c = recorded.New(dial(t, n.Addr), recorder, "full", "producer")
	worker := recorded.New(dial(t, n.Addr), recorder, "full", "worker")
	work := func() error {
		tasks, err := worker.Poll(t.Context(), 200, 500*time.Millisecond, 0)
		if err != nil {
			return err
		}
		_, err = worker.Complete(t.Context(), tasks)
		return err
	}
	await.NoError(t, "tasks to be completed", work)
	await.NoError(t, "adds to be refused again", refused)

	// With room again it goes on by itself, and everything that was acknowledged is there.
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	await.NoError(t, "an add", func() error {
		_, err := c.Add(t.Context(), batch())
		return err
	})
	await.NoError(t, "everything to be processed", func() error {
		if err := work(); err != nil {
			return err
		}
		counts, err := worker.Counts(t.Context())
		if err == nil && counts.Ready+counts.Leased+counts.Delayed+counts.Retrying != 0 {
			err = fmt.Errorf("the queue has %v", counts)
		}
		return err
	})
	report := judge(t, recorder)
	wantSubstance(t, report, 1000, 0, 0)
	if report.Completed < report.Acknowledged {
		t.Errorf("only %d of %d acknowledged tasks came back", report.Completed, report.Acknowledged)
	}
}
