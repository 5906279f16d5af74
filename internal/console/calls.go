package console

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	// responseCopies counts a decoded response and what a page makes of it, by its encoded size.
	responseCopies = 6
	// recentBytes limits the responses that are kept for other pages, and recentCalls their number.
	recentBytes = 8 << 20
	recentCalls = 4096
)

// calls is the connection behind the services of a request.
type calls struct{ r *request }

// maxAge is the option of a call that only reads, and may be answered with a response that is up to so old.
type maxAge struct {
	grpc.EmptyCallOption
	age time.Duration
}

// passing is the option of a call whose response is summarised and dropped at once, so the request holds no memory for it.
type passing struct{ grpc.EmptyCallOption }

// Invoke implements grpc.ClientConnInterface. The refreshes of open pages share their responses, so that many consoles
// cost little more than one.
func (c calls) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	console := c.r.console
	var age time.Duration
	if c.r.live {
		age = console.streams.pause() * 9 / 10
	}
	hold := c.r.hold
	for _, o := range opts {
		switch o := o.(type) {
		case maxAge:
			age = max(age, o.age)
		case passing:
			hold = func(int) error { return nil }
		}
	}
	var key recentKey
	if age > 0 {
		// What a read returns depends on the caller only through its rights, and the caller has just been identified.
		data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(req.(proto.Message))
		key = sha256.Sum256(fmt.Appendf(nil, "%s %#v %s", method, c.r.Who.Grants, data))
		// Of those who ask at the same moment, one makes the call, and the others find its response.
		defer console.recent.turn(ctx, key)()
		if data, ok := console.recent.get(key, age); ok {
			if err := hold(responseCopies * len(data)); err != nil {
				return err
			}
			return proto.Unmarshal(data, resp.(proto.Message))
		}
	}
	if c.r.posted() && !onlyReads(method) {
		c.r.changing.Store(true)
	}
	began := time.Now()
	if err := console.opts.Node.Invoke(ctx, method, req, resp); err != nil {
		return err
	}
	if age > 0 {
		console.recent.put(key, resp.(proto.Message), began)
	}
	// A change that has been made must not be reported as refused.
	if err := hold(responseCopies * proto.Size(resp.(proto.Message))); err != nil && !c.r.posted() {
		return err
	}
	return nil
}

// onlyReads reports whether the name of a method says that it changes nothing.
func onlyReads(method string) bool {
	return slices.ContainsFunc([]string{"Get", "List", "Describe", "Explain", "Read", "Search", "Find"}, func(verb string) bool { return strings.HasPrefix(path.Base(method), verb) })
}

func (calls) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("the console makes no streaming calls")
}

type recentKey [sha256.Size]byte

// recent has the latest responses to reads. It is safe for concurrent use.
type recent struct {
	mu        sync.Mutex
	responses map[recentKey]recentResponse
	bytes     int
	changed   time.Time
	asking    map[recentKey]chan struct{} // closed when the call has ended
}

type recentResponse struct {
	data            []byte
	asked, answered time.Time
}

// turn waits for an equal call if one is in progress. Otherwise it makes others wait until done is called.
func (c *recent) turn(ctx context.Context, key recentKey) (done func()) {
	c.mu.Lock()
	ended, found := c.asking[key]
	if !found {
		if c.asking == nil {
			c.asking = map[recentKey]chan struct{}{}
		}
		ended = make(chan struct{})
		c.asking[key] = ended
	}
	c.mu.Unlock()
	if found {
		select {
		case <-ended:
		case <-ctx.Done():
		}
		return func() {}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.asking, key)
		close(ended)
	}
}

func (c *recent) get(key recentKey, age time.Duration) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, ok := c.responses[key]
	return found.data, ok && time.Since(found.answered) < age && found.asked.After(c.changed)
}

func (c *recent) put(key recentKey, resp proto.Message, asked time.Time) {
	data, err := proto.Marshal(resp)
	if err != nil || len(data) > recentBytes/8 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Responses are of use for seconds only, so it is enough to start afresh when there are too many.
	if c.responses == nil || len(c.responses) >= recentCalls || c.bytes+len(data) > recentBytes {
		c.responses, c.bytes = map[recentKey]recentResponse{}, 0
	}
	c.bytes += len(data) - len(c.responses[key].data)
	c.responses[key] = recentResponse{data, asked, time.Now()}
}

// forget makes sure that whoever has made a change does not see the state before it again.
func (c *recent) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed = time.Now()
}
