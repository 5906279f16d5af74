package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"runtime/trace"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// recording is a kind of profile that nodes and clients can make.
type recording struct {
	dir, page, extension string
	start                func(io.Writer) error
	stop                 func()
}

// recorder returns what begins the recordings that the flags ask for, and what waits until they are saved.
func (c *campaign) recorder(ctx context.Context, s step) (begin func(string, time.Duration), wait func() error) {
	var (
		last string // the name of the latest recordings
		g    errgroup.Group
	)
	server, ours := c.live.server.(*system.SwitchyardServer)
	return func(phase string, length time.Duration) {
		name := s.row.Name + "-" + s.sys.Name
		if phase != "" {
			name += "-" + phase
		}
		if name == last {
			return
		}
		last = name
		_ = g.Wait() // A process makes one recording at a time. The last Wait returns the error.
		for _, r := range []recording{
			{c.profile, "profile", "pprof", pprof.StartCPUProfile, pprof.StopCPUProfile},
			{c.trace, "trace", "trace", trace.Start, trace.Stop},
		} {
			if ours && r.dir != "" {
				g.Go(func() error { return r.save(ctx, server, name, length) })
			}
		}
	}, g.Wait
}

func (r recording) save(ctx context.Context, server *system.SwitchyardServer, name string, length time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, length+time.Minute)
	defer cancel()
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	var clients bytes.Buffer
	if err := r.start(&clients); err != nil {
		return err
	}
	prefix := filepath.Join(r.dir, name)
	err := server.Record(ctx, r.page, length, prefix, r.extension)
	r.stop()
	return errors.Join(err, os.WriteFile(prefix+"-clients."+r.extension, clients.Bytes(), 0o644))
}
