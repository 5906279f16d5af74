//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// buildReleases builds the programs of all releases, so that no run spends its time on that.
func buildReleases(ctx context.Context) error {
	for _, commit := range releases.Commits() {
		if _, err := releases.Program(ctx, commit); err != nil {
			return err
		}
	}
	return nil
}

// startAs makes all nodes begin with the program of a release.
func (r *run) startAs(commit string) error {
	program, err := releases.Program(r.ctx, commit)
	for _, n := range r.nodes {
		n.program = program
	}
	return err
}

// use sets the program of the node's next start, and adds to its environment.
func (n *node) use(program string, env ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.program, n.env = program, append(n.env, env...)
}

// down kills a node, or stops it, which must succeed.
func (r *run) down(n *node, kill bool) {
	if kill {
		n.kill()
	} else if code, err := n.stop(); err != nil || code != 0 {
		r.fault("%s stopped with exit code %d, error %v: %s", n.name, code, err, n.lastWords())
	}
}

// up starts nodes and waits until they are ready.
func (r *run) up(nodes ...*node) (err error) {
	r.start(nodes...)
	for _, n := range nodes {
		err = errors.Join(err, n.waitReady(r.ctx, waitLimit))
	}
	return err
}

// refusalTime is how long a node that must be kept out is watched, if it does not end.
const refusalTime = 10 * time.Second

// keptOut starts a node that must end with an error or stay not ready, and ends it. It reports whether the node
// has ended by itself.
func (r *run) keptOut(n *node, who string) (ended bool) {
	// Nothing must start it again, as the supervisor would.
	n.mu.Lock()
	err := n.launch()
	n.mu.Unlock()
	if err != nil {
		r.fault("%v", err)
		return false
	}
	err = n.waitReady(r.ctx, refusalTime)
	n.kill()
	ended = errors.Is(err, harness.ErrEnded)
	if err == nil {
		r.fault("%s is ready", who)
	} else if code, _ := n.stop(); ended && code == 0 {
		r.fault("%s has ended with exit code 0", who)
	}
	r.say("%s: %s", who, n.lastWords())
	return ended
}

// unchanged notes the files of a node's directory. The result notes a fault if they are different by then.
func (r *run) unchanged(n *node, who string) (check func()) {
	before, errBefore := hashes(n.data)
	return func() {
		after, err := hashes(n.data)
		if err := errors.Join(errBefore, err); err != nil {
			r.fault("%v", err)
		}
		all := maps.Clone(before)
		maps.Copy(all, after)
		changed := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return before[name] == after[name] })
		if len(changed) > 0 {
			r.fault("%s has changed its directory: %v", who, changed)
		}
	}
}

// hashes returns a hash for each file and directory in a tree.
func hashes(dir string) (map[string]string, error) {
	files, all := os.DirFS(dir), map[string]string{}
	return all, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !d.IsDir() {
			content, err = fs.ReadFile(files, name)
		}
		all[name] = fmt.Sprintf("%x", sha256.Sum256(content))
		return err
	})
}

// progress waits until some more adds of the load are acknowledged.
func (r *run) progress() error {
	since := r.recorder.Now()
	recorded.Pause(r.ctx, time.Second)
	return r.eventually(waitLimit, func() error {
		if _, found := firstAdd(r.recorder.Records(), since); !found {
			return errors.New("no add is acknowledged any more")
		}
		return nil
	})
}
