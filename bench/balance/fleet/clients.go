package main

import (
	"context"
	"log"
	"math/rand/v2"
	"net/http"
	"sync/atomic"

	kratoserrors "github.com/go-kratos/kratos/v2/errors"
	"github.com/go-kratos/kratos/v2/registry"
	"github.com/go-kratos/kratos/v2/selector"
	"github.com/go-kratos/kratos/v2/selector/p2c"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/httpclient"
	"github.com/switchyard-dev/switchyard/retry"
)

// client sends one logical request.
type client func(context.Context) error

type kind struct {
	name     string
	create   func(addresses []string) client
	required float64 // success in percent
}

// Retries matter more than the balancer, so each one runs with and without them.
var kinds = []kind{
	{"net/http, round robin", plain, 0},
	{"kratos p2c", kratos, 0},
	{"Switchyard without retries", switchyard(balance.LeastLoaded, false), 0},
	{"net/http, round robin, 2 retries", retrying(plain), 0},
	{"kratos p2c, 2 retries", retrying(kratos), 0},
	{"Switchyard", switchyard(balance.LeastLoaded, true), 99.99},
	{"Switchyard, peak EWMA", switchyard(balance.PeakEWMA, true), 99.99},
}

// newTransport keeps as many idle connections as httpclient does.
func newTransport() *http.Transport { return &http.Transport{MaxIdleConnsPerHost: 100} }

// get reports a bad status as kratos' HTTP client does, so that its balancer learns from it.
func get(ctx context.Context, t http.RoundTripper, host string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host, nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Client{Transport: t}).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return kratoserrors.New(resp.StatusCode, kratoserrors.UnknownReason, resp.Status)
	}
	return nil
}

func plain(addresses []string) client {
	t := newTransport()
	var next atomic.Int64
	// In the given order, a retry would go from one bad server to the next.
	order := rand.Perm(len(addresses))
	return func(ctx context.Context) error { return get(ctx, t, addresses[order[int(next.Add(1))%len(order)]]) }
}

func kratos(addresses []string) client {
	t, s := newTransport(), p2c.NewBuilder().Build()
	var nodes []selector.Node
	for _, a := range addresses {
		nodes = append(nodes, selector.NewNode("http", a, &registry.ServiceInstance{ID: a}))
	}
	s.Apply(nodes)
	return func(ctx context.Context) error {
		n, done, err := s.Select(ctx)
		if err != nil {
			return err
		}
		err = get(ctx, t, n.Address())
		done(ctx, selector.DoneInfo{Err: err})
		return err
	}
}

// retrying adds the loop that a user would write. It has no budget.
func retrying(create func([]string) client) func([]string) client {
	return func(addresses []string) client {
		send := create(addresses)
		return func(ctx context.Context) (err error) {
			for range 3 {
				attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
				err = send(attempt)
				cancel()
				if err == nil {
					break
				}
			}
			return err
		}
	}
}

func switchyard(load balance.LoadMetric, retries bool) func([]string) client {
	return func(addresses []string) client {
		b := httpclient.DefaultBalance()
		b.Load = load
		var policy retry.Policy
		if retries {
			policy = retry.DefaultPolicy()
			policy.PerAttempt = attemptTimeout
		}
		c := httpclient.Config{Balance: &b, Policy: &policy}
		for _, a := range addresses {
			c.Endpoints = append(c.Endpoints, httpclient.Endpoint{URL: a})
		}
		t, err := httpclient.New(c)
		if err != nil {
			log.Fatal(err)
		}
		return func(ctx context.Context) error { return get(ctx, t, "fleet") }
	}
}
