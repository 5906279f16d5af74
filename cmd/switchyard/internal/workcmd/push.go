package workcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// rareLogInterval is the time between log lines on a topic that can concern every task.
const rareLogInterval = 10 * time.Second

// pusher makes attempts by posting tasks.
type pusher struct {
	sender  *push.Sender
	results *results // nil if answers are not stored
	json    bool
	log     io.Writer
	// leaseTime is that of polls, or 0 if the user has chosen it.
	leaseTime time.Duration
	limits    *v1.ServerLimits
	// unknown counts the tasks that wait for their time limit.
	unknown atomic.Int64

	mu     sync.Mutex
	logged map[string]time.Time // by topic
}

// startPusher follows the files with credentials until ctx ends.
func startPusher(ctx context.Context, sender *push.Sender, f pushFlags, kept *results, h *taskHandler) *pusher {
	p := &pusher{sender: sender, results: kept, json: h.json, log: h.stderr, logged: map[string]time.Time{}}
	sender.LogTo(p.say)
	go sender.VerifyHealthPath()
	if f.secretFile != "" {
		go sender.FollowSecrets(ctx, f.secretFile, p.say)
	}
	if f.tokenFile != "" {
		go sender.FollowToken(ctx, f.tokenFile, p.say)
	}
	if f.ca != "" {
		go sender.FollowRoots(ctx, f.ca, p.say)
	}
	return p
}

func (p *pusher) say(line string) {
	fmt.Fprintf(p.log, "switchyard: %s\n", cli.Printable(strings.Join(strings.Fields(line), " "), cli.Unlimited))
}

func (p *pusher) sayRarely(topic, line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.logged[topic]) >= rareLogInterval {
		p.logged[topic] = time.Now()
		p.say(line)
	}
}

func (p *pusher) attempt(ctx context.Context, job *switchyard.Job, output io.Writer) error {
	limit := maxOutputJSON
	if p.results != nil {
		limit = p.results.maxBytes(ctx)
	}
	p.lengthenLease(ctx, job)
	answer := p.sender.Post(ctx, job, limit)
	if p.json && answer.Status/100 == 2 && answer.Err == nil && !answer.Cut {
		_, _ = output.Write(answer.Body) // a buffer
	}
	if !answer.Sent {
		leaseOf(ctx).MarkUnstarted()
	}
	verdict, wait := push.Judge(answer)
	if verdict == push.Completed {
		return p.keep(job, answer, limit)
	}
	err := p.failure(ctx, job, answer, verdict, wait)
	if verdict == push.Unknown {
		why := p.sender.Describe(answer)
		deadline := answer.Deadline
		return &unknownOutcome{err, func() { p.awaitTimeLimit(ctx, job, deadline, why) }}
	}
	return err
}

// failure returns the error for an answer that does not complete its task.
func (p *pusher) failure(ctx context.Context, job *switchyard.Job, a push.Answer, verdict push.Verdict, wait time.Duration) error {
	if invalid, ok := errors.AsType[*attemptError](a.BadBody); ok && verdict == push.Failed {
		invalid.permanent = false // It may be the page of a proxy.
		return invalid
	}
	switch {
	case a.Status == 0 && errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case a.TimedOut, a.Status == 0 && ctx.Err() != nil:
		text := fmt.Sprintf("the request timed out after %v", p.sender.TimeLimit(job))
		return &attemptError{text: text, brief: text, parts: switchyard.Failure{Type: switchyard.FailureTimeout, Message: text}}
	}
	text := p.sender.Describe(a)
	failure := &attemptError{text: text, brief: text, permanent: verdict == push.Dead}
	switch {
	case a.Deferred > 0:
		p.logWait("tasks wait for a URL that works", text)
		failure.later = switchyard.Snooze(wait)
	case verdict == push.Throttled:
		p.logWait(fmt.Sprintf("queue %s waits for %v", job.Queue, wait.Round(time.Second)), text)
		failure.later = switchyard.HoldQueue(wait)
	case verdict == push.Unavailable:
		p.logWait(fmt.Sprintf("tasks wait for %v", wait.Round(time.Second)), text)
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

func (p *pusher) logWait(what, why string) {
	p.sayRarely("wait", fmt.Sprintf("%s, which costs no attempt: %.300s", what, why))
}

// keep makes a successful answer the job's result.
func (p *pusher) keep(job *switchyard.Job, a push.Answer, limit int) error {
	switch {
	case p.results == nil:
	case a.Cut:
		why := fmt.Sprintf("the answer is too large for a result, which can have %d bytes; shorten it, or use --no-result", limit)
		p.replaceResult(job, switchyard.FailureResultTooLarge, why, limit)
	case a.Err != nil:
		p.replaceResult(job, switchyard.FailureInvalidResult, p.sender.Describe(a), limit)
	case len(a.Body) == 0:
	case p.results.format == cli.None:
		return setResult(job, a.Format(), a.Body)
	default:
		storeResult(job, p.results.format, a.Body) // The sender has checked it.
	}
	return nil
}

// replaceResult stores why the body is missing. As text, that cannot be decoded as if it were the expected JSON.
func (p *pusher) replaceResult(job *switchyard.Job, errorType, why string, limit int) {
	text := errorType + ": " + why
	p.sayRarely(errorType, fmt.Sprintf("task %s is completed without its result: %s", job.ID, text))
	job.SetResult(switchyard.TextValue(strings.ToValidUTF8(text[:min(len(text), limit)], "")))
}
