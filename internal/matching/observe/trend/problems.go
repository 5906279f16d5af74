package trend

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

const (
	// listedQueues limits the queues that are listed for each problem.
	listedQueues = 2000
	// warmTicks is how many ticks a new history owner needs before its rates cover 30 s.
	warmTicks = 2
)

func (c *Count) hasDead() bool { return c.Dead || (c.DeadLetters && c.Ready > 0) }

func (b *book) noteSymptoms(name Name, all []lag.Symptom) {
	if len(all) > 0 {
		b.symptoms[name] = all
	}
}

// Problems returns those of all queues as of the last tick, or nil unless this node is the history owner and has judged them.
// A queue is behind when a task has been ready for lateAfter.
func (r *Recorder) Problems(lateAfter time.Duration) *lag.QueueProblems {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.judged.IsZero() || r.judgedTicks < warmTicks || !r.o.OwnsHome() {
		return nil
	}
	return r.book.problems(lateAfter, r.dead)
}

func (b *book) problems(lateAfter time.Duration, dead []Name) *lag.QueueProblems {
	all := &lag.QueueProblems{}
	listed := map[lag.Problem]int{}
	add := func(name Name, p lag.QueueProblem) {
		p.Namespace, p.Queue = name.Namespace, name.Queue
		listed[p.Problem]++
		if listed[p.Problem] <= listedQueues {
			all.Found = append(all.Found, p)
		} else if !slices.Contains(all.Partial, p.Problem) {
			all.Partial = append(all.Partial, p.Problem)
		}
	}
	for name, symptoms := range b.symptoms {
		ring := b.rings[name]
		if ring == nil {
			continue
		}
		c := &ring.count
		for _, s := range symptoms {
			if s.Problem == lag.ProblemBehind && c.Age <= lateAfter {
				continue
			}
			p := lag.QueueProblem{Problem: s.Problem, Summary: s.Finding.Text(), Estimated: s.Finding.Cause == finding.TasksBlocked}
			if s.Problem == lag.ProblemBehind || s.Problem == lag.ProblemNoWorkers {
				p.Summary += "; " + text.Counted(c.Ready, "task is", "tasks are") + " ready, the oldest for " + text.Age(c.Age)
			}
			p.Secondary = s.Problem == lag.ProblemBehind && slices.ContainsFunc(symptoms, explainsBacklog)
			add(name, p)
		}
	}
	for _, name := range dead {
		add(name, lag.QueueProblem{Problem: lag.ProblemDeadTasks, Summary: "tasks have failed for good"})
	}
	return all
}

func explainsBacklog(s lag.Symptom) bool {
	return s.Problem == lag.ProblemNoWorkers || s.Problem == lag.ProblemStalled || s.Problem == lag.ProblemUnhandledKind
}
