// Command growth shows that a large backlog costs no more than a small one: it
// measures a server's memory, its add rate and its drain rate with few and with many
// waiting tasks, the time from a restart to the first add, and the rates of a queue
// that is filled and drained again and again.
//
//	go run ./growth -server bin/switchyard -few 500000 -many 5000000
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var (
	server     = flag.String("server", "", "path of the switchyard binary")
	dir        = flag.String("dir", "", "directory for the data (default: a temporary one)")
	few        = flag.Int("few", 1000, "tasks of the small backlog")
	many       = flag.Int("many", 5_000_000, "tasks of the large backlog")
	sample     = flag.Int("sample", 1_000_000, "tasks of one measurement")
	rounds     = flag.Int("rounds", 10, "how often a queue is filled and drained")
	durability = flag.String("durability", "fsync", "fsync or interval")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *server == "" {
		log.Fatal("growth: -server is missing: build it with: go build -o bin/switchyard ./cmd/switchyard")
	}
	if err := run(context.Background()); err != nil {
		log.Fatal("growth: ", err)
	}
}

// resident is the server's resident memory in MiB.
func resident(n *harness.Node) float64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	if err != nil {
		return 0
	}
	s := bufio.NewScanner(bytes.NewReader(b))
	for s.Scan() {
		if v, ok := strings.CutPrefix(s.Text(), "VmRSS:"); ok {
			kb, _ := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(v, "kB")), 64)
			return kb / 1024
		}
	}
	return 0
}

// add adds n tasks in batches of 1000, with four requests in flight; it returns
// tasks per second.
func add(ctx context.Context, c *switchyard.Client, queue string, n int) (float64, error) {
	payload := bytes.Repeat([]byte("x"), 256)
	began := time.Now()
	errs := make(chan error, 4)
	var left atomic.Int64
	left.Store(int64(n))
	for range 4 {
		go func() {
			for {
				k := min(1000, 1000+int(left.Add(-1000)))
				if k <= 0 {
					errs <- nil
					return
				}
				tasks := make([]switchyard.Task, k)
				for i := range tasks {
					tasks[i] = switchyard.Task{Kind: "growth", Payload: payload}
				}
				results, err := c.AddMany(ctx, queue, tasks)
				if err == nil {
					for _, r := range results {
						if r.Err != nil {
							err = r.Err
						}
					}
				}
				if err != nil {
					errs <- err
					return
				}
			}
		}()
	}
	for range 4 {
		if err := <-errs; err != nil {
			return 0, err
		}
	}
	return float64(n) / time.Since(began).Seconds(), nil
}

// drain completes n tasks with 64 handlers; it returns tasks per second.
func drain(ctx context.Context, c *switchyard.Client, queue string, n int) (float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var done atomic.Int64
	mux := switchyard.NewMux()
	mux.HandleFunc("growth", func(context.Context, *switchyard.Job) error {
		if done.Add(1) == int64(n) {
			cancel()
		}
		return nil
	})
	began := time.Now()
	w := switchyard.NewWorker(c, queue, mux, switchyard.WorkerOptions{Concurrency: 64})
	if err := w.Run(ctx); err != nil {
		return 0, err
	}
	return float64(done.Load()) / time.Since(began).Seconds(), nil
}

func run(ctx context.Context) (err error) {
	scratch, err := os.MkdirTemp("", "switchyard-growth-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	data, err := filepath.Abs(cmp.Or(*dir, filepath.Join(scratch, "data")))
	if err != nil {
		return err
	}
	n, err := harness.NewNode(*server, scratch, "dev", "--data", data, "--durability", *durability)
	if err != nil {
		return err
	}
	defer func() {
		n.Close()
		if err != nil {
			log.Print(n.Tail())
		}
	}()
	began := time.Now()
	if err := n.Start(ctx); err != nil {
		return err
	}
	fmt.Printf("start on an empty directory    %v\n", time.Since(began).Round(time.Millisecond))
	c, err := switchyard.Dial(n.Addr)
	if err != nil {
		return err
	}
	defer func() { c.Close() }()
	// restart stops the server, and returns the time from its start to the first acknowledged add.
	restart := func(s os.Signal, queue string) (down, up time.Duration, err error) {
		c.Close()
		began := time.Now()
		if _, err := n.Stop(s, await.Limit); err != nil {
			return 0, 0, err
		}
		down = time.Since(began)
		began = time.Now()
		if err := n.Start(ctx); err != nil {
			return 0, 0, err
		}
		client, err := switchyard.Dial(n.Addr)
		if err != nil {
			return 0, 0, err
		}
		c = client
		_, err = add(ctx, c, queue, 1)
		return down.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), err
	}
	measure := func(backlog int, queue string) (rss, addRate, drainRate float64, err error) {
		if _, err = add(ctx, c, queue, backlog); err != nil {
			return
		}
		if addRate, err = add(ctx, c, queue, *sample); err != nil {
			return
		}
		rss = resident(n)
		drainRate, err = drain(ctx, c, queue, *sample)
		return
	}
	var queue string
	for _, backlog := range []int{*few, *many} {
		queue = fmt.Sprintf("backlog-%d", backlog)
		rss, a, d, err := measure(backlog, queue)
		if err != nil {
			return err
		}
		_, up, err := restart(os.Kill, queue)
		if err != nil {
			return err
		}
		fmt.Printf("%9d waiting tasks     resident %4.0f MiB, add %7.0f/s, drain %7.0f/s, first add after kill -9 %v\n", backlog, rss, a, d, up)
	}
	down, up, err := restart(os.Interrupt, queue)
	if err != nil {
		return err
	}
	fmt.Printf("clean stop                  %v, first add after it %v\n", down, up)
	for i := range *rounds {
		a, err := add(ctx, c, "again", *sample)
		if err != nil {
			return err
		}
		d, err := drain(ctx, c, "again", *sample)
		if err != nil {
			return err
		}
		fmt.Printf("filled and drained %2d       add %7.0f/s, drain %7.0f/s\n", i+1, a, d)
	}
	return nil
}
