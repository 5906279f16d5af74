package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// maxErrorBody is how many characters of an answer go into the task's error.
	maxErrorBody = 1000
	// waitLogInterval is the time between log lines about tasks that have to wait.
	waitLogInterval = 10 * time.Second
)

// pusher makes attempts by posting tasks.
type pusher struct {
	sender  *push.Sender
	timeout time.Duration // 0 for the task's own, or else the default
	results *results      // nil if answers are not stored
	json    bool
	log     io.Writer

	mu     sync.Mutex
	logged time.Time
}

func (p *pusher) say(line string) {
	fmt.Fprintf(p.log, "switchyard: %s\n", cli.Printable(line, cli.Unlimited))
}

func (p *pusher) attempt(ctx context.Context, job *switchyard.Job, output io.Writer) error {
	limit := maxOutputJSON
	if p.results != nil {
		limit = p.results.maxBytes(ctx)
	}
	timeout := cmp.Or(p.timeout, job.Timeout, defaultPushTimeout)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answer := p.sender.Post(limited, job, limit)
	verdict, wait := push.Judge(answer)
	// httpclient has its own timer for the deadline, which can fire before the context's.
	late := limited.Err() != nil || errors.Is(answer.Err, context.DeadlineExceeded)
	switch {
	case verdict == push.Completed:
		if p.json && !answer.Cut {
			_, _ = output.Write(answer.Body) // a buffer
		}
		err := p.keep(job, answer)
		if failure, ok := errors.AsType[*attemptError](err); ok {
			failure.permanent = false // It may be the page of a proxy.
		}
		return err
	case answer.Err != nil && errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case answer.Err != nil && late && (verdict == push.Failed || ctx.Err() != nil):
		text := fmt.Sprintf("the request timed out after %v", min(timeout, cmp.Or(job.Timeout, timeout)))
		return &attemptError{text: text, brief: text, parts: switchyard.Failure{Type: switchyard.FailureTimeout, Message: text}}
	}
	text := p.describe(answer)
	failure := &attemptError{text: text, brief: text, permanent: verdict == push.Dead}
	switch verdict {
	case push.Throttled:
		p.logWait("queue "+job.Queue+" waits", wait, text)
		failure.later = switchyard.HoldQueue(wait)
	case push.Unavailable:
		p.logWait("tasks wait", wait, text)
		failure.later = switchyard.Snooze(wait - rest(ctx))
	}
	return failure
}

// rest keeps the slot for a moment, so that the worker does not race through a backlog. It returns how long.
func rest(ctx context.Context) time.Duration {
	d := push.MinWait
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/4) // Reaching the task's timeout would cost an attempt.
	}
	pace.Sleep(ctx, d)
	return d
}

func (p *pusher) logWait(who string, wait time.Duration, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.logged) >= waitLogInterval {
		p.logged = time.Now()
		p.say(fmt.Sprintf("%s for %v, which costs no attempt: %.300s", who, wait.Round(time.Second), why))
	}
}

// keep makes a successful answer the job's result.
func (p *pusher) keep(job *switchyard.Job, a push.Answer) error {
	switch {
	case p.results == nil || len(a.Body) == 0:
		return nil
	case a.Cut:
		return refuse(switchyard.FailureResultTooLarge, fmt.Sprintf("the answer has more than the %d bytes that a result can have; shorten it, or use --no-result", len(a.Body)))
	case p.results.format == cli.None:
		return setResult(job, a.Format(), a.Body)
	}
	return setResult(job, p.results.format, a.Body)
}

// describe says what went wrong.
func (p *pusher) describe(a push.Answer) string {
	status := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", a.Status, http.StatusText(a.Status)))
	detail := strings.TrimSpace(string(a.Body))
	switch {
	case !a.Sent:
		status, detail = "cannot reach the application", a.Err.Error()
	case a.Status == 0:
		status, detail = "no valid answer", a.Err.Error()
	case a.Err != nil:
		detail = "the answer is incomplete: " + a.Err.Error()
	case a.Status/100 == 3:
		detail = "redirects are not followed"
	case detail == "":
		return status
	}
	return strings.ToValidUTF8(fmt.Sprintf("%s: %.*s", status, maxErrorBody, p.sender.Redact(detail)), "\uFFFD")
}
