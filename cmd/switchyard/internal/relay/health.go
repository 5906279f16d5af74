package relay

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// refusalTime is for how long the server may fail all adds before the relay counts as unhealthy.
const refusalTime = 5 * time.Second

var errStarting = reason.New(codes.Unavailable, reason.NotReady, nil, "the relay is starting")

// health is what a relay knows about its ability to work.
type health struct {
	mu      sync.Mutex
	checked bool
	// check is the result of the last check, and rounds that of each loop's last round.
	check  error
	rounds [retryLock + 1]error
	// refusal is why the server has taken no row since refusedAt, unless that is due to the state of a queue.
	refusal   error
	refusedAt time.Time
	hasAdded  bool
}

func (h *health) noteCheck(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checked = true
	h.check = err
}

func (h *health) noteRound(lock int, o outcome, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.locked || err != nil || lock == mainLock {
		h.rounds[lock] = err
	}
	if slices.ContainsFunc(o.rows, func(r *row) bool { return r.state == added }) {
		h.hasAdded = true
		h.refusal = nil
		return
	}
	for _, r := range o.rows {
		// A key that has added tasks is only barred from some queues.
		code := reason.From(r.why).Code()
		general := code == codes.Unavailable || code == codes.DeadlineExceeded || (code == codes.PermissionDenied && !h.hasAdded)
		if r.state == deferred && general && h.refusal == nil {
			h.refusal = r.why
			h.refusedAt = time.Now()
		}
	}
}

// noteReleased is called when a blocked lane is empty, perhaps thanks to another relay.
func (h *health) noteReleased() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refusal = nil
}

// mayRelay reports whether the last check has passed.
func (h *health) mayRelay() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.checked && h.check == nil
}

// blocker returns the error that keeps the relay from doing its rounds.
func (h *health) blocker() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.checked {
		return errStarting
	}
	return cmp.Or(h.check, h.rounds[mainLock], h.rounds[retryLock])
}

// Health returns nil if the relay can pass tasks on, and otherwise why not. A full or missing queue does not count.
func (r *Relay) Health() *Problem {
	h := &r.health
	err := h.blocker()
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil && h.refusal != nil && time.Since(h.refusedAt) > refusalTime {
		err = reason.From(h.refusal)
	}
	if err == nil {
		return nil
	}
	return new(problemOf("", err))
}
