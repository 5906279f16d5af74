// Command webapp serves a page that starts a report, shows its progress, can cancel it, and downloads the result.
// Start a server first (switchyard dev), then: go run ./examples/webapp
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard"
)

//go:embed page.html
var page []byte

const queue = "reports"

func main() {
	address := flag.String("address", "127.0.0.1:7480", "where Switchyard listens")
	listen := flag.String("listen", "127.0.0.1:8080", "where to serve the page")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the program at once.
	client, err := switchyard.Dial(*address)
	listener, listenErr := net.Listen("tcp", *listen)
	if err := errors.Join(err, listenErr); err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	log.Printf("open http://%s", listener.Addr())
	if err := serve(ctx, client, listener, report(500*time.Millisecond)); err != nil {
		log.Fatal(err)
	}
}

// serve runs the page and a worker, which could be another process. When ctx ends, the page stays until begun reports are done.
func serve(ctx context.Context, client *switchyard.Client, listener net.Listener, handler switchyard.HandlerFunc) error {
	web := &http.Server{Handler: routes(client)}
	go web.Serve(listener)
	err := switchyard.NewWorker(client, queue, handler, switchyard.WorkerOptions{}).Run(ctx)
	time.Sleep(time.Second) // Browsers fetch the last reports. Those that still wait after that connect again.
	return errors.Join(err, web.Close())
}

// report makes a table of the days in a year's months. The pause stands for a slow query.
func report(pause time.Duration) switchyard.HandlerFunc {
	return func(ctx context.Context, job *switchyard.Job) error {
		day, err := time.Parse("2006", string(job.Payload))
		if err != nil {
			return switchyard.NotRetryable(fmt.Errorf("%q is not a year", job.Payload))
		}
		csv := "month,days\n"
		for i := range 12 {
			last := day.AddDate(0, i+1, -1)
			job.SetProgress(float64(i)/12, last.Month().String())
			select {
			case <-time.After(pause):
				csv += fmt.Sprintf("%s,%d\n", last.Month(), last.Day())
			case <-ctx.Done(): // The report was cancelled.
				return context.Cause(ctx)
			}
		}
		job.SetResult(switchyard.TextValue(csv))
		return nil
	}
}

// routes keeps no state: the task is all there is to a report. A real application would check whose it is.
func routes(client *switchyard.Client) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { w.Write(page) })
	mux.HandleFunc("POST /reports", func(w http.ResponseWriter, r *http.Request) {
		added, err := client.Add(r.Context(), queue, switchyard.Task{Kind: "report", Payload: []byte(r.FormValue("year"))})
		reply(w, added.ID, err)
	})
	mux.HandleFunc("DELETE /reports/{id}", func(w http.ResponseWriter, r *http.Request) {
		_, err := client.Cancel(r.Context(), queue, r.PathValue("id"))
		reply(w, "cancelled", err)
	})
	mux.HandleFunc("GET /reports/{id}", func(w http.ResponseWriter, r *http.Request) {
		csv, err := switchyard.AwaitResult[string](r.Context(), client, switchyard.TaskRef{Queue: queue, ID: r.PathValue("id")})
		reply(w, csv, err)
	})
	mux.HandleFunc("GET /reports/{id}/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		show := switchyard.OnProgress(func(_ switchyard.TaskRef, p switchyard.Progress) {
			fmt.Fprintf(w, "event: progress\ndata: %f %s\n\n", p.Fraction, p.Text)
			http.NewResponseController(w).Flush()
		})
		client.Await(r.Context(), switchyard.TaskRef{Queue: queue, ID: r.PathValue("id")}, show)
		fmt.Fprint(w, "event: end\ndata:\n\n") // The download tells how it went.
	})
	return http.NewCrossOriginProtection().Handler(mux)
}

func reply(w http.ResponseWriter, text string, err error) {
	if failed, ok := errors.AsType[*switchyard.TaskFailed](err); ok {
		http.Error(w, fmt.Sprintf("The report is %s. %s", failed.Task.State, failed.Message), http.StatusGone)
	} else if errors.Is(err, switchyard.ErrTaskNotFound) || errors.Is(err, switchyard.ErrQueueNotFound) ||
		errors.Is(err, switchyard.ErrResultExpired) || switchyard.Reason(err) == "INVALID_TASK_ID" {
		http.Error(w, "There is no such report, or it is no longer kept.", http.StatusNotFound)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
	} else {
		fmt.Fprint(w, text)
	}
}
