package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/browser"
)

type object = browser.Object

// company prints photo books. Its afternoon begins calmly; then render workers vanish, a partner's endpoint stops answering,
// and more parcels are shipped than the carrier's rate limit allows.
type company struct {
	node   *browser.Node
	start  time.Time
	length time.Duration
}

// The troubles begin at these parts of the afternoon.
const (
	workersVanish = 0.35
	endpointFails = 0.5
	parcelsSurge  = 0.6
)

func (c *company) after(part float64) bool {
	return time.Since(c.start) > time.Duration(part*float64(c.length))
}

// line is a queue with its producer and its workers.
type line struct {
	queue, kind, host string
	config            object
	rate              float64 // tasks per second
	workers, places   int
	takes             time.Duration
	// fails returns the error of an attempt, or nothing.
	fails func(browser.Lease) string
}

func retries(attempts int, first string) object {
	return object{"maxAttempts": attempts, "retry": object{"initialBackoff": first}}
}

// lot returns a number below 100 that stays the same through all attempts of a task.
func lot(l browser.Lease) (n int) {
	for _, b := range []byte(l.ID) {
		n = (n*31 + int(b)) % 100_003
	}
	return n % 100
}

func (c *company) lines() []line {
	return []line{
		{queue: "book-render", kind: "book.render_pdf", host: "render", config: object{"leaseTime": "120s"}, rate: 4.2, workers: 10, places: 4, takes: 7 * time.Second},
		{queue: "shipping-labels", kind: "label.print", host: "labels", config: object{"rateLimit": 2}, rate: 1.6, workers: 2, places: 4, takes: time.Second},
		{queue: "webhooks", kind: "webhook.deliver", host: "hooks", config: retries(3, "5s"), rate: 9, workers: 4, places: 8, takes: 2 * time.Second, fails: c.webhookError},
		{queue: "invoices", kind: "invoice.render", host: "invoices", config: retries(8, "10s"), rate: 2, workers: 3, places: 4, takes: time.Second, fails: func(l browser.Lease) string {
			if lot(l) < 2 {
				return `template "invoice_nl.html": nil pointer evaluating *Address.VatID`
			}
			return ""
		}},
		{queue: "search-index", kind: "index.update", host: "index", rate: 15, workers: 2, places: 32, takes: time.Second},
		{queue: "image-import", kind: "photo.import", host: "import", rate: 3, workers: 2, places: 8, takes: 2 * time.Second},
		{queue: "thumbnails", kind: "photo.thumbnail", host: "thumbs", rate: 22, workers: 3, places: 24, takes: time.Second},
		{queue: "emails", kind: "email.send", host: "mail", config: retries(2, "5s"), rate: 3, workers: 2, places: 8, takes: time.Second, fails: func(l browser.Lease) string {
			if lot(l) < 6 && !c.after(workersVanish) {
				return "smtp: sender rejected: SPF check failed for " + l.Headers["tenant"] + ".example"
			}
			return ""
		}},
		{queue: "payouts", kind: "payout.transfer", host: "payouts", config: retries(1, "5s"), rate: 0.4, workers: 1, places: 2, takes: time.Second, fails: func(l browser.Lease) string {
			if lot(l) < 4 {
				return fmt.Sprintf("bank: account %d is closed", 40_000_000+rand.IntN(9_000_000))
			}
			return ""
		}},
		{queue: "exports", kind: "erp.push", rate: 0.1},
	}
}

func (c *company) webhookError(l browser.Lease) string {
	switch tenant := l.Headers["tenant"]; {
	case tenant == "lumen-books" && c.after(endpointFails):
		return "dial tcp hooks.lumen-books.example:443: i/o timeout"
	case tenant == "noordzee" && lot(l) < 5:
		return "dial tcp erp.noordzee.example:8443: i/o timeout"
	case lot(l) == 7:
		return "POST https://" + tenant + ".example/hooks: status 410 Gone"
	}
	return ""
}

// open creates the queues, the schedules and the keys.
func (c *company) open(ctx context.Context) error {
	for _, l := range c.lines() {
		if err := c.node.Call(ctx, "/queues", object{"queue": l.queue, "config": l.config}, nil); err != nil {
			return err
		}
	}
	for _, s := range [][5]string{
		{"exports", "nightly-statements", "statement.build", "30 2 * * *", "Europe/Amsterdam"},
		{"search-index", "reindex-delta", "index.delta", "*/5 * * * *"},
		{"shipping-labels", "carrier-pickup", "pickup.order", "0 11,16 * * *", "Europe/Amsterdam"},
		{"payouts", "payout-run", "payout.batch", "0 9 * * 1-5", "Europe/London"},
		{"emails", "proof-reminder", "email.proof_reminder", "30 * * * *"},
		{"image-import", "photo-expiry", "photo.expire", "0 4 * * *"},
		{"exports", "erp-export", "erp.push", "*/15 * * * *"},
	} {
		spec := object{"cron": s[3], "timeZone": s[4], "task": object{"kind": s[2]}}
		if err := c.node.Call(ctx, "/queues/"+s[0]+"/schedules/"+s[1]+":put", object{"spec": spec}, nil); err != nil {
			return err
		}
	}
	for _, args := range [][]string{
		{"access", "key", "add", "checkout", "--can", "add"},
		{"access", "key", "add", "render-workers", "--can", "work,read,payloads", "--queue", "book-*", "--valid-for", "2016h"},
		{"access", "key", "add", "billing-workers", "--can", "add,work,read,payloads", "--queue", "invoices", "--queue", "payouts", "--valid-for", "2016h"},
		{"access", "key", "add", "grafana", "--can", "read,operate"},
		{"access", "key", "add", "deploy", "--can", "read,manage", "--valid-for", "144h"},
		{"schedule", "pause", "exports", "erp-export"},
		{"queue", "pause", "exports"},
	} {
		if _, err := c.node.Run(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// run produces and works until ctx ends.
func (c *company) run(ctx context.Context) {
	var all sync.WaitGroup
	for _, l := range c.lines() {
		all.Go(func() { c.produce(ctx, l) })
		for i := range l.workers {
			all.Go(func() { c.work(ctx, l, i) })
		}
	}
	// The order comes late, so that its wait does not dwarf its steps in the timeline.
	if pause(ctx, c.length-20*time.Second) {
		complain(ctx, c.orderBook(ctx))
	}
	all.Wait()
}

func (c *company) produce(ctx context.Context, l line) {
	tenants := []string{"lumen-books", "lumen-books", "shop-nl", "shop-de", "noordzee"}
	events := []string{"order.paid", "order.shipped", "proof.ready", "order.refunded"}
	phase, due := rand.Float64()*2*math.Pi, 0.0
	for pause(ctx, time.Second) {
		rate := l.rate * (1 + 0.06*math.Sin(phase+time.Since(c.start).Minutes()/2))
		if l.queue == "shipping-labels" && c.after(parcelsSurge) {
			rate *= 1.6
		}
		var tasks []object
		for due += rate * (0.7 + 0.6*rand.Float64()); due >= 1; due-- {
			tenant := tenants[rand.IntN(len(tenants))]
			tasks = append(tasks, object{
				"kind": l.kind, "fairnessKey": tenant,
				"headers": object{"tenant": tenant, "event": events[rand.IntN(len(events))], "producer": "checkout 5.18.2"},
				"json": object{
					"order": fmt.Sprintf("KP-%06d", 400_000+rand.IntN(99_999)), "locale": "nl-NL",
					"total": object{"amount": 995 + 500*rand.IntN(20), "currency": "EUR"},
				},
			})
		}
		if len(tasks) > 0 {
			complain(ctx, c.node.Call(ctx, "/queues/"+l.queue+"/tasks:add", object{"tasks": tasks}, nil))
		}
	}
}

func (c *company) work(ctx context.Context, l line, i int) {
	name := fmt.Sprintf("%s-%02d:%d", l.host, i+1, 800+rand.IntN(4000))
	fails := l.fails
	if fails == nil {
		fails = func(browser.Lease) string { return "" }
	}
	for ctx.Err() == nil {
		leases, err := c.node.Poll(ctx, l.queue, name, l.places)
		complain(ctx, err)
		if l.queue == "book-render" && i >= 4 && c.after(workersVanish) {
			return // Its leases are left to expire.
		}
		takes := time.Duration(float64(l.takes) * (0.6 + 0.8*rand.Float64()))
		if l.queue == "webhooks" && c.after(endpointFails) {
			takes += time.Second // Calls that time out keep the worker busy for longer.
		}
		pause(ctx, takes)
		complain(ctx, c.node.Settle(ctx, l.queue, leases, fails))
	}
}

// complain logs an error. The company carries on, as a real one would.
func complain(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		log.Print(err)
	}
}

// pause waits for d, and reports whether ctx is still alive.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
