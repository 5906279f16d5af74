package browser

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var (
	binary = flag.String("binary", "", "the built `program`; empty: it is built")
	axe    = flag.String("axe", "", "the `file` axe.min.js of axe-core")

	chromium context.Context
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *axe == "" {
		log.Fatal(`run these tests with "make browser"`)
	}
	ctx, stop, err := Chromium(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	chromium = ctx
	code := m.Run()
	stop()
	os.Exit(code)
}

// scene is "switchyard dev" with a tab on its console.
type scene struct {
	*Node
	*Tab
	t *testing.T
}

// prepare returns a scene without a tab, whose node does not run yet.
func prepare(t *testing.T, args ...string) *scene {
	program := *binary
	if program == "" {
		program = harness.Program(t)
	}
	return &scene{Node: &Node{harness.Prepare(t, program, args...)}, t: t}
}

func start(t *testing.T) *scene { return prepare(t, "dev", "--memory").start() }

// startWith runs "switchyard server" with a configuration.
func (s *scene) startWith(config string) {
	s.must(os.WriteFile(filepath.Join(s.Dir, "config.yaml"), []byte(config), 0o600))
	s.Args = []string{"server", "--config", "config.yaml"}
	s.start()
}

func (s *scene) start() *scene {
	t := s.t
	s.must(s.Start(t.Context()))
	s.Tab = NewTab(chromium, "http://"+s.Addr+"/console", t.Fatal)
	t.Cleanup(func() {
		for _, problem := range s.Problems() {
			t.Errorf("the browser has logged: %s", problem)
		}
		s.Tab.Close()
	})
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) run(args ...string) string {
	s.t.Helper()
	out, err := s.Run(s.t.Context(), args...)
	s.must(err)
	return out
}

func (s *scene) add(queue string, task Object, n int) {
	s.t.Helper()
	for ; n > 0; n -= 1000 {
		tasks := make([]Object, min(n, 1000))
		for i := range tasks {
			tasks[i] = task
		}
		s.must(s.Call(s.t.Context(), "/queues/"+queue+"/tasks:add", Object{"tasks": tasks}, nil))
	}
}

// kill adds tasks to a queue that has no ready ones, and lets them die of an error. It returns the ID of one.
func (s *scene) kill(queue string, task Object, n int, text string) (id string) {
	s.t.Helper()
	task["maxAttempts"] = 1
	s.add(queue, task, n)
	for n > 0 {
		leases, err := s.Poll(s.t.Context(), queue, "worker-1", min(n, 1000))
		s.must(err)
		s.must(s.Settle(s.t.Context(), queue, leases, func(l Lease) string { id = l.ID; return text }))
		n -= len(leases)
	}
	return id
}

// counts has the tasks of a queue.
type counts struct{ Ready, Dead int }

func (s *scene) counts(queue string) counts {
	s.t.Helper()
	var resp struct {
		Counts struct {
			Ready, Dead int `json:",string"`
		}
	}
	s.must(s.Call(s.t.Context(), "/queues/"+queue, nil, &resp))
	return counts{resp.Counts.Ready, resp.Counts.Dead}
}

func (s *scene) expect(queue string, want counts) {
	s.t.Helper()
	s.must(Until(s.t.Context(), func() error {
		if got := s.counts(queue); got != want {
			return fmt.Errorf("%s has %+v, not %+v", queue, got, want)
		}
		return nil
	}))
}
