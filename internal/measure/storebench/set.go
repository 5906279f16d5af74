package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// waitLimit bounds every wait for a process or a replica set.
const waitLimit = 60 * time.Second

// process is a member in a process of its own.
type process struct {
	id, dir, address string
	cmd              *exec.Cmd
	in               io.WriteCloser
	lines            chan string
}

// start starts the process and waits until it serves, at the same address as before.
func (p *process) start(extra ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := append([]string{memberCommand, "-id", p.id, "-dir", p.dir}, extra...)
	if p.address != "" {
		args = append(args, "-listen", p.address)
	}
	p.cmd = exec.Command(self, args...)
	p.cmd.Stderr = os.Stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.cmd.Start(); err != nil {
		return err
	}
	lines := make(chan string, 16)
	p.lines = lines
	go func() {
		defer close(lines)
		for sc := bufio.NewScanner(out); sc.Scan(); {
			lines <- sc.Text()
		}
	}()
	line, err := p.read()
	if err != nil {
		return err
	}
	p.address = strings.TrimPrefix(line, "at ")
	return nil
}

func (p *process) read() (string, error) {
	select {
	case line, ok := <-p.lines:
		if !ok {
			return "", fmt.Errorf("member %s ended", p.id)
		}
		return line, nil
	case <-time.After(waitLimit):
		return "", fmt.Errorf("member %s says nothing", p.id)
	}
}

// kill ends the process as kill -9 does.
func (p *process) kill() {
	if p.cmd == nil || p.cmd.Process == nil {
		return
	}
	_ = p.cmd.Process.Kill()
	p.stop()
}

// stop ends the process in order.
func (p *process) stop() {
	if p.cmd == nil || p.cmd.Process == nil {
		return
	}
	_ = p.in.Close()
	guard := time.AfterFunc(waitLimit, func() { _ = p.cmd.Process.Kill() })
	defer guard.Stop()
	for range p.lines {
	}
	_ = p.cmd.Wait()
	p.cmd = nil
}

// set is a replica set of processes, and a router to it.
type set struct {
	members []*process
	router  *router.Router
}

// startSet makes a replica set in a new directory below dir. Each member gets the flags.
func startSet(ctx context.Context, dir string, size int, profile string, flags ...string) (_ *set, err error) {
	s := &set{}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	topology := router.Set{Name: setName}
	var group []engine.Member
	for i := range size {
		p := &process{id: fmt.Sprintf("%s%d", setName, i+1), dir: filepath.Join(dir, fmt.Sprintf("%d-of-%d", i+1, size))}
		s.members = append(s.members, p)
		var extra []string
		if profile != "" {
			extra = []string{"-profile", filepath.Join(profile, fmt.Sprintf("%s-of-%d.cpu", p.id, size))}
		}
		if err := p.start(append(extra, flags...)...); err != nil {
			return nil, err
		}
		topology.Members = append(topology.Members, router.Member{ID: p.id, Address: p.address})
		group = append(group, engine.Member{ID: p.id, Address: p.address, Voter: true})
	}
	text, err := json.Marshal(group)
	if err != nil {
		return nil, err
	}
	if _, err := s.members[0].in.Write(append(text, '\n')); err != nil {
		return nil, err
	}
	if _, err := s.members[0].read(); err != nil {
		return nil, err
	}
	if s.router, err = router.New(router.Options{Topology: router.Static(topology), ClusterID: clusterID, BucketCount: buckets}); err != nil {
		return nil, err
	}
	return s, s.wait(ctx)
}

// wait waits until all members are there and have everything.
func (s *set) wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		info := s.router.Info(ctx)
		if info.Level == router.Green {
			return nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("the replica set is not well: %+v: %w", info.Alerts, err)
		}
	}
}

func (s *set) master(ctx context.Context) (*process, error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for ctx.Err() == nil {
		for _, r := range s.router.Info(ctx).ReplicaSets {
			for _, p := range s.members {
				if p.id == r.Master {
					return p, nil
				}
			}
		}
	}
	return nil, errors.New("there is no master")
}

func (s *set) close() {
	if s.router != nil {
		s.router.Close()
	}
	for _, p := range s.members {
		p.stop()
		_ = os.RemoveAll(p.dir)
	}
}
