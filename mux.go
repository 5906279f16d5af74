package switchyard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
)

// Mux is a Handler that selects another handler by the kind of the task. Tasks
// of an unknown kind go to the fallback.
//
// A Worker whose handler is a Mux without a fallback gets only tasks of its
// kinds. Others wait for a worker that knows them, such as one with a newer
// version, and Client.Explain says if there is none. With WorkerOptions.AllKinds,
// more than 100 kinds or an older server, the worker gets them too. Their attempts
// then fail, and they are retried later.
//
// Handlers and middleware can be added at any time and in any order.
type Mux struct {
	mu         sync.Mutex
	plain      map[string]Handler
	fallback   Handler
	middleware []Middleware
	// ready is what Handle looks at: all handlers inside of all middleware.
	ready atomic.Pointer[muxTable]
}

type muxTable struct {
	byKind   map[string]Handler
	fallback Handler
	// named is what polls say about the worker; nil if there is a fallback, or if polls cannot name these kinds.
	named []string
}

// NewMux returns a Mux without handlers.
func NewMux() *Mux { return &Mux{} }

// Handle sets the handler for a kind. It panics if the kind is empty or already
// has a handler, because both are programming errors.
func (m *Mux) Handle(kind string, handler Handler) {
	if kind == "" || handler == nil {
		panic("switchyard: Mux.Handle was called without a kind or a handler")
	}
	m.change(func() {
		if m.plain[kind] != nil {
			panic(fmt.Sprintf("switchyard: the kind %q already has a handler", kind))
		}
		if m.plain == nil {
			m.plain = make(map[string]Handler)
		}
		m.plain[kind] = handler
	})
}

// HandleFunc sets a function as the handler for a kind. See Handle.
func (m *Mux) HandleFunc(kind string, handler func(ctx context.Context, job *Job) error) {
	m.Handle(kind, HandlerFunc(handler))
}

// Fallback sets the handler for all kinds without a handler.
func (m *Mux) Fallback(handler Handler) {
	m.change(func() { m.fallback = handler })
}

// Use wraps all handlers in middleware, including the fallback and handlers
// that are added later. The first middleware is the outermost.
func (m *Mux) Use(middleware ...Middleware) {
	m.change(func() { m.middleware = append(m.middleware, middleware...) })
}

// Kinds returns all kinds that have a handler, sorted.
func (m *Mux) Kinds() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.plain))
}

// handlers returns those that have a kind, without their middleware.
func (m *Mux) handlers() map[string]Handler {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.plain)
}

// namedKinds returns what polls say about the worker.
func (m *Mux) namedKinds() []string {
	if table := m.ready.Load(); table != nil {
		return table.named
	}
	return nil
}

// HandleTask runs the handler of the job's kind.
func (m *Mux) HandleTask(ctx context.Context, job *Job) error {
	table := m.ready.Load()
	if table == nil {
		return unknownKind(ctx, job)
	}
	if handler := table.byKind[job.Kind]; handler != nil {
		return handler.HandleTask(ctx, job)
	}
	return table.fallback.HandleTask(ctx, job)
}

func unknownKind(_ context.Context, job *Job) error {
	return fmt.Errorf("this worker has no handler for the kind %q", job.Kind)
}

// change applies f and makes the table that HandleTask looks at anew.
func (m *Mux) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	table := &muxTable{byKind: make(map[string]Handler, len(m.plain))}
	for kind, handler := range m.plain {
		table.byKind[kind] = wrap(handler, m.middleware)
	}
	fallback := m.fallback
	if fallback == nil {
		fallback = HandlerFunc(unknownKind)
	}
	table.fallback = wrap(fallback, m.middleware)
	if m.fallback == nil {
		table.named = nameable(slices.Sorted(maps.Keys(m.plain)))
	}
	m.ready.Store(table)
}

// nameable returns the kinds if a poll can name them, and otherwise none.
func nameable(kinds []string) []string {
	// A kind that is not UTF-8 would keep the poll from being encoded.
	if !api.PollKindsFit(kinds) || !utf8.ValidString(strings.Join(kinds, " ")) {
		return nil
	}
	return kinds
}
