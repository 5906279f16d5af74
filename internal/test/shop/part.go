package shop

import (
	"context"
	"fmt"
	"net/http"
	"syscall"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// A Part is a program of an example, which can be started again and again. Only one goroutine at a time may use it.
type Part struct {
	Name    string
	line    []string
	env     []string
	dir     string
	log     string
	addr    string // where it serves HTTP, if it does
	process *harness.Process
}

// NewPart returns a part that runs in dir, and has its log beside that. addr is empty unless it serves HTTP.
func NewPart(name, dir, addr string, line, env []string) *Part {
	return &Part{Name: name, line: line, env: env, dir: dir, log: dir + ".log", addr: addr}
}

// Started reports whether Start has run the program.
func (p *Part) Started() bool { return p.process != nil }

// Start starts the part. If that serves HTTP, it waits for the first answer.
func (p *Part) Start(ctx context.Context) (err error) {
	cmd := harness.Command(context.Background(), p.line[0], p.line[1:]...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Env, p.env...)
	p.process, err = harness.Spawn(cmd, p.log)
	if err != nil || p.addr == "" {
		return err
	}
	return p.process.Await(ctx, await.Limit, p.probe)
}

func (p *Part) probe(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.addr, nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// Stop stops the part as a deploy does.
func (p *Part) Stop() error {
	if err := p.check(); err != nil {
		return err
	}
	_, err := p.process.Stop(syscall.SIGTERM, await.Limit)
	return err
}

// Kill ends the part without a warning.
func (p *Part) Kill() error {
	err := p.check()
	p.process.Kill()
	return err
}

// check returns an error if the part does not run. No fault is a reason for it to end by itself.
func (p *Part) check() error {
	if !p.process.Running() {
		return fmt.Errorf("the example's %s has ended by itself: %s", p.Name, p.process.Tail())
	}
	return nil
}
