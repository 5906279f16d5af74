// Command fleet compares HTTP clients on a fleet of real servers on loopback, of
// which two flap and one is slow. Every kind of client gets fresh servers, the
// same faults, and requests at the same rate, as far as the machine keeps up.
// The command fails if Switchyard's stack stays below 99.99 % success.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var (
	clients  = flag.Int("clients", 100, "clients, each with its own balancer and connections")
	servers  = flag.Int("servers", 50, "servers")
	port     = flag.Int("port", 27000, "the port of the first server")
	rate     = flag.Int("rate", 1000, "requests per second of all clients together")
	duration = flag.Duration("duration", time.Minute, "time for each kind of client")
	flap     = flag.Duration("flap", 2*time.Second, "how long a flapping server is up, and how long it is down")
	slow     = flag.Duration("slow", 500*time.Millisecond, "service time of the slow server")
	only     = flag.String("only", "", "run only the kind of client with this `name`, such as Switchyard")
)

const (
	serviceTime    = 5 * time.Millisecond
	deadline       = 3 * time.Second
	attemptTimeout = time.Second // only for clients that retry

	// maxInFlight makes a busy machine send fewer requests. Otherwise they would
	// all miss their deadline while they wait for a processor.
	maxInFlight = 100
)

func main() {
	flag.Parse()
	requests := int(duration.Seconds() * float64(*rate))
	if *clients < 1 || *servers < 4 || *rate < 1 || requests < 1 || *flap <= 0 {
		log.Fatal("at least 1 client, 4 servers, 1 request and a positive -flap are needed")
	}
	if *only != "" {
		kinds = slices.DeleteFunc(kinds, func(k kind) bool { return k.name != *only })
		if len(kinds) == 0 {
			log.Fatalf("no kind of client is named %q", *only)
		}
	}
	fmt.Println("| client | requests | failed | success | sent to the slow server | p50 ms | p99 ms |\n|---|---|---|---|---|---|---|")
	for _, k := range kinds {
		if success := run(k, requests); success < k.required {
			log.Fatalf("%s must reach %v %%", k.name, k.required)
		}
	}
}

// run prints the row of one kind of client, and returns its success in percent.
func run(k kind, requests int) float64 {
	f := startFleet()
	defer f.stop()
	list := make([]client, *clients)
	for i := range list {
		list[i] = k.create(f.addresses)
	}
	var wg sync.WaitGroup
	var failed atomic.Int64
	latencies := make([]time.Duration, requests)
	start := time.Now()
	inFlight := make(chan struct{}, maxInFlight)
	for i := range requests {
		if i > 0 && time.Since(start) > *duration+time.Second {
			requests = i
			break
		}
		time.Sleep(time.Duration(i)*time.Second/time.Duration(*rate) - time.Since(start))
		inFlight <- struct{}{}
		wg.Go(func() {
			defer func() { <-inFlight }()
			began := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), deadline)
			defer cancel()
			if err := list[i%len(list)](ctx); err != nil && failed.Add(1) <= 20 && k.required > 0 {
				log.Printf("%s: after %v: %v", k.name, time.Since(began), err)
			}
			latencies[i] = time.Since(began)
		})
	}
	wg.Wait()
	slices.Sort(latencies[:requests])
	success := 100 - 100*float64(failed.Load())/float64(requests)
	fmt.Printf("| %s | %d | %d | %.3f %% | %d | %.1f | %.1f |\n", k.name, requests, failed.Load(), success, f.slowCalls.Load(),
		latencies[requests/2].Seconds()*1000, latencies[requests*99/100].Seconds()*1000)
	return success
}
