//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
)

// The provider's quota of tokens, which the backlog needs most, and the size of the assistant's batches.
const (
	tokensPerMinute = 600_000
	embedBatch      = 64
)

// waits is how long a small tenant's document and a chat's message take to reach the provider.
type waits struct{ document, message time.Duration }

// tryQuotas runs a backlog of mixed costs, and then an outage. It prints times, which depend on the machine, and judges only counts.
func (r *assistantRun) tryQuotas() error {
	r.rnd = rand.New(rand.NewPCG(r.seed, 0))
	if err := r.shareQuotas(); err != nil {
		return err
	}
	if err := r.outlastOutage(); err != nil {
		return err
	}
	refused, err := r.calls(time.Time{}, time.Now(), func(c audit.Call) bool { return c.Status == http.StatusTooManyRequests })
	r.figure("answers of 429: %d", len(refused))
	if len(refused) > 0 {
		r.blame("the provider has answered 429")
	}
	return err
}

func (r *assistantRun) figure(format string, args ...any) {
	r.figures = append(r.figures, fmt.Sprintf(format, args...))
}

// lengths draws the sizes of texts.
func (r *assistantRun) lengths(n, least, most int) (drawn []int) {
	for range n {
		drawn = append(drawn, least+r.rnd.IntN(most-least))
	}
	return drawn
}

// calls returns the provider's calls between two times that match.
func (r *assistantRun) calls(from, to time.Time, match func(audit.Call) bool) ([]audit.Call, error) {
	record, err := r.app.Provider.Record(r.ctx)
	return slices.DeleteFunc(slices.Clone(record), func(c audit.Call) bool { return c.At().Before(from) || c.At().After(to) || !match(c) }), err
}

func reachedModel(c audit.Call) bool { return c.Tokens > 0 && c.Status == http.StatusOK }

// awaitCall returns when the first call that matches has arrived.
func (r *assistantRun) awaitCall(match func(audit.Call) bool) (at time.Time, err error) {
	err = r.eventually(settleLimit, func() error {
		found, err := r.calls(time.Time{}, time.Now(), match)
		if len(found) == 0 {
			return errors.Join(err, errors.New("a call does not reach the provider"))
		}
		at = found[0].At()
		return nil
	})
	return at, err
}

func indexes(up audit.Upload) func(audit.Call) bool {
	return func(c audit.Call) bool { return c.Call == audit.Index && c.Body.Document == up.ID }
}

// longestWaits lets a small tenant upload 20 chunks and another one chat, again and again for some time.
func (r *assistantRun) longestWaits(length time.Duration) (longest waits, _ error) {
	for end := time.Now().Add(length); time.Now().Before(end); r.sleep(r.between(2, 4)) {
		began := time.Now()
		indexed, err := r.awaitCall(indexes(r.app.UploadPadded(r.ctx, "globex", "note.txt", r.lengths(20, 800, 2000))))
		if err != nil {
			return longest, err
		}
		longest.document = max(longest.document, indexed.Sub(began).Round(10*time.Millisecond))
		r.sleep(r.between(1, 2))

		began = time.Now()
		id := uuid.NewString()
		if err := r.app.Say(r.ctx, "initech", "support", id); err != nil {
			return longest, err
		}
		asked, err := r.awaitCall(func(c audit.Call) bool { return reachedModel(c) && c.Body.Message == id })
		if err != nil {
			return longest, err
		}
		longest.message = max(longest.message, asked.Sub(began).Round(10*time.Millisecond))
	}
	return longest, nil
}

func (r *assistantRun) shareQuotas() error {
	r.progress("two small tenants are alone")
	_, warmErr := r.longestWaits(time.Second)
	idle, err := r.longestWaits(15 * time.Second)
	if err := errors.Join(warmErr, err); err != nil {
		return err
	}
	r.progress("a large tenant uploads 3,000 chunks, and asks for 300 summaries")
	var uploads []audit.Upload
	for i := range 10 {
		uploads = append(uploads, r.app.UploadPadded(r.ctx, "acme", fmt.Sprint("book-", i), r.lengths(300, 800, 2000)))
	}
	if err := r.app.Summarize(r.ctx, "acme", r.lengths(300, 10, 6000)); err != nil {
		return err
	}
	began := time.Now()
	busy, err := r.longestWaits(70 * time.Second)
	if err != nil {
		return err
	}
	r.figure("the longest wait of 20 chunks: %v when idle, %v beside the backlog", idle.document, busy.document)
	r.figure("the longest wait of a message: %v when idle, %v beside the backlog", idle.message, busy.message)

	r.progress("the master is killed, and the partitions change")
	master, err := r.findMaster()
	if err != nil {
		return err
	}
	master.kill()
	err = r.enter("switchyard queue update embeddings --partitions 7", "switchyard queue update summaries --partitions 2")
	if err := errors.Join(err, r.up(master)); err != nil {
		return err
	}
	for _, up := range uploads {
		if _, err := r.awaitCall(indexes(up)); err != nil {
			return err
		}
	}
	return r.judgeUse(began.Add(5 * time.Second))
}

// judgeUse looks at a minute of the backlog.
func (r *assistantRun) judgeUse(from time.Time) error {
	minute, err := r.calls(from, from.Add(time.Minute), reachedModel)
	var tokens, batches, chunks int
	for _, c := range minute {
		tokens += c.Tokens
		if c.Call == audit.Embed && slices.ContainsFunc(c.Body.Inputs, func(in struct{ Key, Tenant string }) bool { return in.Tenant == "acme" }) {
			batches++
			chunks += len(c.Body.Inputs)
		}
	}
	r.figure("a minute of the backlog: %d %% of the tokens, and %d chunks in %d batches", 100*tokens/tokensPerMinute, chunks, batches)
	if batches == 0 || 2*chunks < batches*embedBatch {
		r.blame("the batches are less than half full")
	}
	return err
}

func (r *assistantRun) outlastOutage() error {
	const tasks, outage, window = 10_000, 2 * time.Minute, 3 * time.Second
	r.progress("10,000 summaries wait, and the provider fails for two minutes")
	for range tasks / 1000 {
		if err := r.app.Summarize(r.ctx, "acme", r.lengths(1000, 10, 200)); err != nil {
			return err
		}
	}
	r.sleep(20 * time.Second)
	usual, err := r.calls(time.Now().Add(-window), time.Now(), reachedModel)
	back := time.Now().Add(outage)
	if err := errors.Join(err, r.app.Provider.Fail(r.ctx, http.StatusServiceUnavailable, outage)); err != nil {
		return err
	}
	r.sleep(outage + 30*time.Second)
	failed, err := r.calls(back.Add(-outage), back, func(c audit.Call) bool { return c.Status != http.StatusOK })
	if err != nil {
		return err
	}
	recovered := back
	for ; ; recovered = recovered.Add(250 * time.Millisecond) {
		calls, err := r.calls(recovered, recovered.Add(window), reachedModel)
		if err != nil || recovered.After(time.Now()) {
			return errors.Join(err, errors.New("the work does not get back to its rate"))
		}
		if 10*len(calls) >= 9*len(usual) {
			break
		}
	}
	var described struct{ Counts struct{ Dead int } }
	if err := r.query(&described, "queue", "describe", "summaries"); err != nil {
		return err
	}
	dead := described.Counts.Dead
	r.figure("the outage: %d failed calls, %d dead tasks, and the full rate %v after its end", len(failed), dead, recovered.Sub(back))
	if 100*dead >= tasks {
		r.blame("the outage has killed too many tasks")
	}
	return nil
}
