//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var (
	program = flag.String("program", "switchyard", "the program to measure")
	only    = flag.String("only", "", "run only the rows whose names contain this")
	rounds  = flag.Int("rounds", 2000, "tasks for each latency")
	awaits  = flag.Int("awaits", 10_000, "callers that wait")
	results = flag.Int("results", 10_000_000, "results to keep")
	size    = flag.Int("size", 100, "bytes of each result")
	keep    = flag.Duration("keep", 10*time.Minute, "keep_result, which must be longer than it takes to store them")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for _, row := range []struct {
		name    string
		measure func(context.Context, *server) error
	}{{"latency", latency}, {"awaits of the SDK", sharedAwaits}, {"awaits with a request each", separateAwaits}, {"kept results", keptResults}} {
		if !strings.Contains(row.name, *only) {
			continue
		}
		fmt.Println(row.name)
		if err := withServer(ctx, row.measure); err != nil {
			log.Fatal(err)
		}
	}
}

// server is a process with an empty directory.
type server struct {
	*harness.Node
	clients []*switchyard.Client
}

func withServer(ctx context.Context, measure func(context.Context, *server) error) error {
	dir, err := os.MkdirTemp("", "resultbench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	n, err := harness.NewNode(*program, dir, "dev")
	if err != nil {
		return err
	}
	defer n.Close()
	if err := n.Start(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &server{Node: n}
	err = measure(ctx, s)
	cancel()
	for _, c := range s.clients {
		err = errors.Join(err, c.Close())
	}
	return err
}

// dial returns a client that shares nothing with the others.
func (s *server) dial() *switchyard.Client {
	c, err := switchyard.Dial(s.Addr, switchyard.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		log.Fatal(err)
	}
	s.clients = append(s.clients, c)
	return c
}

// resident returns the server's resident memory without its mapped program, in bytes.
func (s *server) resident() float64 {
	process, err := procfs.NewProc(s.Pid())
	if err != nil {
		log.Fatal(err)
	}
	status, err := process.NewStatus()
	if err != nil {
		log.Fatal(err)
	}
	return float64(status.RssAnon)
}

// disk returns the size of the server's files, in bytes. A snapshot shares its tables through hard links.
func (s *server) disk() (total float64) {
	seen := map[uint64]bool{}
	_ = filepath.WalkDir(s.Dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil // Files come and go.
		}
		if info, err := entry.Info(); err == nil {
			if inode := info.Sys().(*syscall.Stat_t).Ino; !seen[inode] {
				seen[inode], total = true, total+float64(info.Size())
			}
		}
		return nil
	})
	return total
}
