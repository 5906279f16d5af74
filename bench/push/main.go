// Command push compares "switchyard work --url" with plain requests of the same body to the same endpoint.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var (
	program     = flag.String("switchyard", "../bin/switchyard", "the program to measure")
	tasks       = flag.Int("tasks", 100_000, "tasks, and plain requests, in each round")
	concurrency = flag.Int("concurrency", 64, "requests at a time")
	rounds      = flag.Int("rounds", 3, "how often to measure both")
	answer      = flag.String("answer", "", "the body of the answers, which push stores as results")
	delay       = flag.Duration("delay", 0, "how long the endpoint takes")
)

func main() {
	flag.Parse()
	if min(*tasks, *concurrency, *rounds) < 1 {
		log.Fatal("-tasks, -concurrency and -rounds must be at least 1")
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "bench-push")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	server := exec.CommandContext(ctx, *program, "dev", "--data", dir+"/data", "--listen", "127.0.0.1:0", "--address-file", dir+"/address", "--exit-with-parent")
	if err := server.Start(); err != nil {
		return err
	}
	defer func() { stop(); _ = server.Wait() }()
	var address []byte
	if err := await.Poll(ctx, time.Minute, time.Second, func() (err error) { address, err = os.ReadFile(dir + "/address"); return err }); err != nil {
		return fmt.Errorf("the server has not started: %w", err)
	}
	e := &endpoint{}
	app := httptest.NewServer(e)
	defer app.Close()
	for range *rounds {
		pushed, err := e.rate(push(ctx, string(bytes.TrimSpace(address)), app.URL))
		if err != nil {
			return err
		}
		plain, err := e.rate(post(ctx, app.URL, e.body))
		if err != nil {
			return err
		}
		fmt.Printf("push %.0f/s, plain %.0f/s, ratio %.2f\n", pushed, plain, pushed/plain)
	}
	return nil
}

// push adds a backlog, and then drains it.
func push(ctx context.Context, address, url string) error {
	client, err := switchyard.Dial(address)
	if err != nil {
		return err
	}
	defer client.Close()
	task := switchyard.Task{Kind: "bench", JSON: true, Payload: []byte(`"` + strings.Repeat("x", 98) + `"`)}
	for left := *tasks; left > 0; left -= 1000 {
		if _, err := client.AddMany(ctx, "push", slices.Repeat([]switchyard.Task{task}, min(left, 1000))); err != nil {
			return err
		}
	}
	work := exec.CommandContext(ctx, *program, "work", "push", "--address", address, "--url", url, "-c", fmt.Sprint(*concurrency), "--exit-when-empty")
	work.Env = append(os.Environ(), "SWITCHYARD_PUSH_SECRET=whsec_"+strings.Repeat("A", 32))
	if out, err := work.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func post(ctx context.Context, url string, body []byte) error {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: *concurrency}}
	defer client.CloseIdleConnections()
	var sent atomic.Int64
	var senders sync.WaitGroup
	errs := make([]error, *concurrency)
	for i := range errs {
		senders.Go(func() {
			for errs[i] == nil && ctx.Err() == nil && sent.Add(1) <= int64(*tasks) {
				var response *http.Response
				if response, errs[i] = client.Post(url, "application/json", bytes.NewReader(body)); errs[i] == nil {
					_, errs[i] = io.Copy(io.Discard, response.Body)
					_ = response.Body.Close()
				}
			}
		})
	}
	senders.Wait()
	return errors.Join(append(errs, ctx.Err())...)
}

// endpoint measures both senders alike, from the first request to the last answer.
type endpoint struct {
	mu          sync.Mutex
	requests    int
	first, last time.Time
	body        []byte
}

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	body, _ := io.ReadAll(r.Body)
	time.Sleep(*delay)
	e.mu.Lock()
	e.requests++
	if e.requests == 1 {
		e.first, e.body = began, body
	}
	e.last = time.Now()
	e.mu.Unlock()
	_, _ = io.WriteString(w, *answer)
}

// rate ends the measurement of a sender that has returned err.
func (e *endpoint) rate(err error) (float64, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil && e.requests != *tasks {
		err = fmt.Errorf("the endpoint got %d requests instead of %d", e.requests, *tasks)
	}
	e.requests = 0
	return float64(*tasks) / e.last.Sub(e.first).Seconds(), err
}
