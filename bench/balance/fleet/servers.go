package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// These are the numbers of the bad servers.
const (
	crashing = iota // closes its port and all connections while it is down
	erring          // answers 503, without any hint for Switchyard, while it is down
	sluggish
)

type fleet struct {
	addresses []string
	servers   []*http.Server
	down      atomic.Bool
	slowCalls atomic.Int64
	cancel    context.CancelFunc
	flapping  sync.WaitGroup
}

func startFleet() *fleet {
	ctx, cancel := context.WithCancel(context.Background())
	f := &fleet{cancel: cancel}
	for i := range *servers {
		f.addresses = append(f.addresses, fmt.Sprintf("127.0.0.1:%d", *port+i))
		f.servers = append(f.servers, f.serve(i))
	}
	f.flapping.Go(func() {
		for wait(ctx, *flap) {
			if wasDown := f.down.Swap(!f.down.Load()); wasDown {
				f.servers[crashing] = f.serve(crashing)
			} else {
				_ = f.servers[crashing].Close()
			}
		}
	})
	return f
}

func (f *fleet) serve(i int) *http.Server {
	l, err := net.Listen("tcp", f.addresses[i])
	if err != nil {
		log.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case i == erring && f.down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case i == sluggish:
			f.slowCalls.Add(1)
			wait(r.Context(), *slow)
		default:
			wait(r.Context(), serviceTime)
		}
	})}
	go func() { _ = s.Serve(l) }()
	return s
}

func (f *fleet) stop() {
	f.cancel()
	f.flapping.Wait()
	for _, s := range f.servers {
		_ = s.Close()
	}
}

func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
