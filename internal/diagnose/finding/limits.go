package finding

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// LimitUser stands for the tasks of one fairness key in one queue of a limit.
type LimitUser struct {
	Queue, Key string
	// Share is its part of all recent use, 0 to 1.
	Share float64
	// Rate is in tasks per second. Most is what it would be if nobody else used the limit, or 0 if no rate limits it.
	Rate, Most float64
	// Waiting says that its tasks wait for the limit although workers are free.
	Waiting  bool
	Priority int32
}

// limitText is Text for the causes that are about a named limit or a breaker.
func (f Finding) limitText() string {
	limit := fmt.Sprintf("limit %q", f.Limit)
	breaker := cmp.Or(when(f.Limit != "", "the breaker of %s", limit), "the queue's breaker")
	switch f.Cause {
	case LimitMissing:
		return limit + " does not exist, so its queues deliver nothing"
	case LimitUnreached:
		return "the node that owns " + cmp.Or(when(f.Limit != "", "%s", limit), breaker) + " cannot be reached"
	case LimitHeld:
		return limit + " is " + f.backingOff()
	case BreakerStopped:
		return breaker + " has stopped delivery" + when(f.Time >= time.Second, " for %s", span(f.Time)) + ", and only probes run until one succeeds"
	case BreakerRecovering:
		return breaker + " is resuming delivery after failures"
	case LimitConcurrency:
		return limit + " allows " + f.count("task", "tasks") + " at a time" + f.usedBy()
	}
	return limit + " paces its queues, and has no room yet" + f.usedBy()
}

func (f Finding) usedBy() string {
	var users []string
	for _, u := range f.Users {
		users = append(users, fmt.Sprintf("%.0f%% by %squeue %q", 100*u.Share, when(u.Key != "", "fairness key %q in ", u.Key), u.Queue))
	}
	return when(len(users) > 0, " (%s)", strings.Join(users, ", "))
}

// limitAdvice is Advice for the actions on a named limit.
func (r Remedy) limitAdvice(namespace string) Advice {
	command := func(verb string, flags ...string) string {
		return text.Command(namespace, "limit "+verb, []string{r.Limit}, flags...)
	}
	switch r.Action {
	case CreateLimit:
		return Advice{"create the limit", command("set", "--rate", "NAME=AMOUNT/PERIOD"), "Give it the quota of the provider."}
	case ResumeLimit:
		return Advice{"resume the limit", command("resume"), "The provider may still refuse or fail calls."}
	}
	return Advice{"check who uses the limit, and raise it if the provider's quota allows that", command("get"), ""}
}
