package permits

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A breaker stops a limit after a few failures, so few tasks are in backoff because of an outage. Beyond these bounds, they stay there.
const maxBackoffs, maxBackoffBytes = 4096, 4 << 20

// Backoff is a task that waits for its next attempt.
type Backoff struct {
	Task      rows.StoredTask
	LastError string
	// FailedAt and Until are on the monotonic clock.
	FailedAt, Until int64

	// run is as in v1.AskLimitResponse, or 0 until the failure has been reported.
	run int64
}

// backoffs has those that may turn out to be the result of an outage, by sequence number.
type backoffs struct {
	bySeq map[uint64]*Backoff
	bytes int
}

func (b *backoffs) len() int { return len(b.bySeq) }

// BackedOff remembers a task, if there is a breaker.
func (g *Gate) BackedOff(task Backoff) {
	b := &g.backoffs
	if !g.terms.GetBreaker() || b.len() >= maxBackoffs || b.bytes >= maxBackoffBytes {
		return
	}
	if b.bySeq == nil {
		b.bySeq = map[uint64]*Backoff{}
	}
	b.bySeq[task.Task.Seq] = &task
	b.bytes += len(task.LastError)
}

// Changed must be called whenever a task changes its state.
func (g *Gate) Changed(seq uint64) { g.backoffs.remove(seq) }

func (b *backoffs) remove(seq uint64) {
	if task := b.bySeq[seq]; task != nil {
		b.bytes -= len(task.LastError)
		delete(b.bySeq, seq)
	}
}

// review takes the answer to a question that was asked at a time. It returns the tasks that have failed during an outage which is over.
func (b *backoffs) review(now, askedAt int64, answer *asks.Answer) (wake []Backoff) {
	for seq, task := range b.bySeq {
		switch {
		case task.Until <= now || answer.Run == 0:
			b.remove(seq)
		case task.run == 0 && task.FailedAt > askedAt:
		case task.run < answer.FirstRun || task.run > answer.Run:
			task.run = answer.Run // It has just been reported, or the limit has another owner.
		case task.run == answer.RecoveredRun:
			wake = append(wake, *task)
			b.remove(seq)
		case task.run < answer.Run:
			b.remove(seq)
		}
	}
	slices.SortFunc(wake, func(a, b Backoff) int { return cmp.Compare(a.Task.Seq, b.Task.Seq) })
	return wake
}
