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
	"os"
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
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := switchyard.Dial(*address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	web := &http.Server{Addr: *listen, Handler: routes(client), BaseContext: func(net.Listener) context.Context { return ctx }}
	go func() {
		log.Printf("open http://%s", *listen)
		if err := web.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	// The worker could be another process. After a signal, it finishes the reports that it has begun.
	err = switchyard.NewWorker(client, queue, report(500*time.Millisecond), switchyard.WorkerOptions{}).Run(ctx)
	if err = errors.Join(err, web.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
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
		client.Await(r.Context(), switchyard.TaskRef{Queue: queue, ID: r.PathValue("id")}, show) // The download tells how it went.
		if r.Context().Err() == nil {                                                            // Otherwise this process is stopping, and the browser connects again.
			fmt.Fprint(w, "event: end\ndata:\n\n")
		}
	})
	return http.NewCrossOriginProtection().Handler(mux)
}

func reply(w http.ResponseWriter, text string, err error) {
	if failed, ok := errors.AsType[*switchyard.TaskFailed](err); ok {
		http.Error(w, fmt.Sprintf("The report is %s. %s", failed.Task.State, failed.Message), http.StatusGone)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
	} else {
		fmt.Fprint(w, text)
	}
}
