package console

import (
	"math"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// namedLimit is a limit, for templates.
type namedLimit struct{ *v1.Limit }

// Stopped reports whether its breaker lets only probes pass.
func (l namedLimit) Stopped() bool {
	return l.GetStatus().GetBreaker() == v1.BreakerState_BREAKER_STATE_STOPPED
}

// Resumable reports whether a resume would change anything.
func (l namedLimit) Resumable() bool { return l.Stopped() || l.GetStatus().GetHeldUntil() != nil }

// State returns its state in a word or two.
func (l namedLimit) State() string {
	status, config := l.GetStatus(), l.GetConfig()
	switch {
	case l.Stopped():
		return "Stopped"
	case status.GetHeldUntil() != nil:
		return "Held"
	case config.Concurrency != nil && config.GetConcurrency() == 0:
		return "Closed"
	case status.GetBreaker() == v1.BreakerState_BREAKER_STATE_RECOVERING:
		return "Recovering"
	case status.GetWaiting():
		return "Tasks wait"
	}
	return "Has room"
}

// Level returns "" if all is well. That tasks wait is what a limit is for.
func (l namedLimit) Level() string {
	switch {
	case l.Stopped():
		return "orange"
	case l.Resumable():
		return "yellow"
	}
	return ""
}

// rateUse is a rate of a limit with its use, in words.
type rateUse struct {
	Name, Amount, Per, Used string
	Share                   float64
}

// Uses returns one for each rate.
func (l namedLimit) Uses() (all []rateUse) {
	for _, u := range l.GetStatus().GetRates() {
		rate := u.GetRate()
		all = append(all, rateUse{
			Name: rate.GetName(), Amount: amountText(rate.GetAmount()), Per: show.Duration(rate.GetPer().AsDuration()),
			Used: amountText(math.Round(u.GetUsed())), Share: min(u.GetUsed()/rate.GetAmount(), 1),
		})
	}
	return all
}

func amountText(n float64) string {
	if n == math.Trunc(n) {
		return show.Count(int64(n))
	}
	return amountField(n)
}

// amountField writes a number exactly, as one would type it.
func amountField(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// MayLimits reports whether the caller has a right on limits, which is to have it on all queues of the namespace.
func (r *request) MayLimits(right string) bool { return r.May(right, "") }

func (r *request) needLimits(right string) error {
	if r.MayLimits(right) {
		return nil
	}
	err := reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": right},
		"limits need the right %q on all queues of the namespace, which the %s %q does not have", right, r.Who.Credential, r.Who.Name)
	r.auditRefusal("", err)
	return err
}

// limitOfURL returns the limit that the URL names, for a caller who has a right on it.
func (r *request) limitOfURL(right string) (namedLimit, error) {
	if err := r.needLimits(right); err != nil {
		return namedLimit{}, err
	}
	resp, err := r.queues.GetLimit(r.ctx, &v1.GetLimitRequest{Namespace: r.Namespace, Name: strings.TrimSpace(r.Query.Get("name"))})
	return namedLimit{resp.GetLimit()}, err
}

func limitsPage(r *request) (*view, error) {
	if err := r.needLimits("read"); err != nil {
		return nil, err
	}
	resp, err := r.queues.ListLimits(r.ctx, &v1.ListLimitsRequest{Namespace: r.Namespace})
	if err != nil {
		return nil, err
	}
	var rows []namedLimit
	for _, l := range resp.GetLimits() {
		rows = append(rows, namedLimit{l})
	}
	return page("limits", "Limits", rows), nil
}

func limitPage(r *request) (*view, error) {
	l, err := r.limitOfURL("read")
	if err != nil {
		return nil, err
	}
	return page("limit", l.GetName(), l), nil
}
