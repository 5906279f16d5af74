package shop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// Each loop of customers makes one request at a time, and pauses in between. That gives up to 40 emails, 20 events and 5 orders
// a second.
const (
	emailLoops = 8
	emailPause = 200 * time.Millisecond
	accounts   = 8
	eventPause = 400 * time.Millisecond
	orderLoops = 2
	orderPause = 400 * time.Millisecond

	// decisionTime is the mean time that a customer takes to approve or decline an order.
	decisionTime = time.Second
	retryPause   = 500 * time.Millisecond
	// maxLookups keeps those who wait for results from taking all threads of the web application.
	maxLookups = 8
)

// Customers use a shop over HTTP, and note what they are told.
type Customers struct {
	url        string
	client     *http.Client
	lookups    chan struct{}
	unpackable bool

	// present ends when the customers leave, and open when they stop making new requests.
	present, open context.Context
	leave, close  context.CancelFunc
	loops         sync.WaitGroup
	followers     sync.WaitGroup

	mu   sync.Mutex
	told audit.Told
}

// StartCustomers starts the traffic, whose content depends only on the seed. With unpackable, some orders have an item whose task
// dies. The caller must call Leave.
func StartCustomers(ctx context.Context, url string, seed uint64, unpackable bool) *Customers {
	c := &Customers{
		url:        url,
		unpackable: unpackable,
		client:     &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
		lookups:    make(chan struct{}, maxLookups),
		told:       audit.Told{Opened: time.Now()},
	}
	c.present, c.leave = context.WithCancel(ctx)
	c.open, c.close = context.WithCancel(c.present)
	seeds := rand.New(rand.NewPCG(seed, 1))
	c.startLoops(seeds, emailLoops, emailPause, c.sendEmail)
	c.startLoops(seeds, accounts, eventPause, c.sendEvent)
	c.startLoops(seeds, orderLoops, orderPause, c.placeOrder)
	return c
}

func (c *Customers) startLoops(seeds *rand.Rand, loops int, pause time.Duration, request func(rnd *rand.Rand, loop, number int)) {
	for loop := range loops {
		rnd := rand.New(rand.NewPCG(seeds.Uint64(), 0))
		c.loops.Go(func() {
			for number := 1; recorded.Pause(c.open, around(rnd, pause)); number++ {
				request(rnd, loop, number)
			}
		})
	}
}

func around(rnd *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(rnd.Int64N(2 * int64(mean)))
}

// Close waits for the requests under way, and makes no new ones. Customers still follow their orders.
func (c *Customers) Close() {
	c.close()
	c.note(func(t *audit.Told) { t.Closed = time.Now() })
	c.loops.Wait()
}

// Leave ends all traffic.
func (c *Customers) Leave() {
	c.leave()
	c.loops.Wait()
	c.followers.Wait()
	c.client.CloseIdleConnections()
}

// Told returns what the customers know so far.
func (c *Customers) Told() audit.Told {
	c.mu.Lock()
	defer c.mu.Unlock()
	told := c.told
	told.Orders = slices.Clone(told.Orders) // They get their results later. The other lists only grow.
	return told
}

func (c *Customers) note(change func(*audit.Told)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.told)
}

type object = map[string]any

// sendEmail tries once, since a second request would be a second email.
func (c *Customers) sendEmail(_ *rand.Rand, loop, number int) {
	email := audit.Email{To: fmt.Sprintf("reader-%d-%d@example.com", loop, number)}
	c.post(&email.Request, "/emails", object{"to": email.To})
	c.note(func(t *audit.Told) { t.Emails = append(t.Emails, email) })
}

func (c *Customers) sendEvent(_ *rand.Rand, loop, number int) {
	event := audit.Event{Account: fmt.Sprint("account-", loop), Number: number}
	event.Request = c.postUntilAccepted("/events", object{"id": uuid.NewString(), "account": event.Account, "number": number})
	c.note(func(t *audit.Told) { t.Events = append(t.Events, event) })
}

func (c *Customers) placeOrder(rnd *rand.Rand, loop, number int) {
	goods := []string{"tea", "jam", "soap", "ink", "rice"}
	order := audit.Order{
		ID:       fmt.Sprintf("order-%d-%d", loop, number),
		Customer: fmt.Sprintf("customer-%d-%d", loop, number),
		Approved: rnd.IntN(6) > 0,
	}
	for _, i := range rnd.Perm(len(goods))[:1+rnd.IntN(3)] {
		order.Items = append(order.Items, goods[i])
	}
	if rnd.IntN(8) == 0 && c.unpackable {
		order.Items = append(order.Items, audit.Unpackable)
	}
	order.Request = c.postUntilAccepted("/orders", object{"id": order.ID, "customer": order.Customer, "items": order.Items})

	var index int
	c.note(func(t *audit.Told) {
		index = len(t.Orders)
		t.Orders = append(t.Orders, order)
	})
	delay := around(rnd, decisionTime)
	c.followers.Go(func() {
		recorded.Pause(c.present, delay)
		result := c.follow(order)
		c.note(func(t *audit.Told) { t.Orders[index].Result = result })
	})
}

// follow sends the decision on an order, and asks for its result until there is one.
func (c *Customers) follow(order audit.Order) audit.Result {
	path := "/orders/" + order.ID
	decided := false
	for {
		if !decided {
			decided = c.call(http.MethodPost, path+"/approval", object{"approved": order.Approved}, nil) == http.StatusAccepted
		}
		var result audit.Result
		c.lookups <- struct{}{}
		status := c.call(http.MethodGet, path, nil, &result)
		<-c.lookups
		if status == http.StatusOK && result.State != "pending" {
			return result
		}
		if !recorded.Pause(c.present, retryPause) {
			return audit.Result{}
		}
	}
}

func (c *Customers) postUntilAccepted(path string, body object) (r audit.Request) {
	for {
		c.post(&r, path, body)
		if !r.Accepted.IsZero() || !recorded.Pause(c.present, retryPause) {
			return r
		}
	}
}

func (c *Customers) post(r *audit.Request, path string, body object) {
	switch c.call(http.MethodPost, path, body, nil) {
	case http.StatusAccepted:
		r.Accepted = time.Now()
	case http.StatusBadGateway:
		r.Unreached++
	default:
		r.Failures++
	}
}

// call returns the status of the response, or 0 if there was none that could be read.
func (c *Customers) call(method, path string, body object, answer any) (status int) {
	var encoded bytes.Buffer
	if body != nil && json.NewEncoder(&encoded).Encode(body) != nil {
		return 0
	}
	request, err := http.NewRequestWithContext(c.present, method, c.url+path, &encoded)
	if err != nil {
		return 0
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.client.Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if answer != nil && json.NewDecoder(response.Body).Decode(answer) != nil {
		return 0
	}
	return response.StatusCode
}
