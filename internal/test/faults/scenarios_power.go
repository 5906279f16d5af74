//go:build linux

package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

func (n *node) image() string { return n.data + ".image" }

func (n *node) mount() error { return command("mount", "-o", "loop,commit=300", n.image(), n.data) }

func ownDisks(r *run) error {
	for _, n := range r.nodes {
		if err := os.MkdirAll(n.data, 0o700); err != nil {
			return err
		}
		if err := errors.Join(command("truncate", "-s", "400M", n.image()), command("mkfs.ext4", "-q", "-F", n.image()), n.mount()); err != nil {
			return err
		}
		r.atExit(func() error { return syscall.Unmount(n.data, syscall.MNT_DETACH) })
		if err := os.Remove(filepath.Join(n.data, "lost+found")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// powerCut ends nodes and leaves on their disks what had been synced.
func (r *run) powerCut(nodes ...*node) {
	r.say("no power for %s", names(nodes))
	for _, n := range nodes {
		n.freeze()
	}
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() {
			cut := n.image() + ".cut"
			err := command("cp", "--sparse=always", n.image(), cut)
			n.kill()
			err = errors.Join(err, r.eventually(waitLimit, func() error { return command("umount", n.data) }))
			if err = errors.Join(err, os.Rename(cut, n.image()), n.mount()); err != nil {
				r.fault("the test's own: %v", err)
			}
		})
	}
	all.Wait()
}

func power(r *run) {
	for r.more() {
		r.pause(1, 2.5)
		nodes := r.choose(3)
		behind, cut, away := nodes[0], nodes[1], nodes[2]
		if r.chance(0.4) {
			r.powerCut(r.nodes...)
			r.start(r.nodes...)
		} else {
			behind.freeze()
			r.say("%s stands still", behind.name)
			r.pause(detection+0.5, detection+1.5)
			r.powerCut(cut)
			away.freeze()
			behind.thaw()
			r.start(cut)
			r.say("%s and %s go on without %s", behind.name, cut.name, away.name)
			r.pause(detection+1.5, detection+3)
			away.thaw()
		}
		if err := r.whole(); err != nil {
			r.fault("%v", err)
		}
	}
}

// ---- disks that fail now and then
