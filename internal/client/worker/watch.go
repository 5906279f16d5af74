package worker

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// The watcher looks after the tasks that take a while: it learns of their cancellation, and sends their progress. It
// goes by a tick, so that a task that ends soon costs nothing.
const (
	watchTick = 250 * time.Millisecond
	// watchAfter is the age from which a lease is watched.
	watchAfter = 200 * time.Millisecond
	watchWait  = 10 * time.Second
	// watchPause follows a request that has failed.
	watchPause = 500 * time.Millisecond
)

// leaseWatch is the watcher's state for one queue.
type leaseWatch struct {
	// jobs are those in the requests that cancel ends.
	jobs   map[*Job]bool
	cancel context.CancelFunc
	// round counts the renewals, to tell an answer to earlier requests.
	round      int
	pauseUntil time.Time
	// reporting says that progress is on its way.
	reporting atomic.Bool
}

// watchAnswer is the end of a request.
type watchAnswer struct {
	source *source
	round  int
	over   map[*Job]error
	err    error
}

func (w *Worker) watch(ctx context.Context, wg *sync.WaitGroup) {
	tick := time.NewTicker(watchTick)
	defer tick.Stop()
	answers := make(chan watchAnswer)
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-answers:
			w.endLeases(a.over)
			// A job that was just between the store and its slot is found with the next round.
			if state := &a.source.watch; a.round == state.round {
				state.jobs = nil
				if a.err != nil {
					state.pauseUntil = time.Now().Add(watchPause)
				}
			}
		case <-tick.C:
			now := time.Now()
			w.unstick(wg, now)
			old, reports := w.survey(now)
			for _, s := range w.sources {
				s.renewWatch(ctx, wg, old[s], now, answers)
				s.sendProgress(ctx, wg, reports[s])
			}
		}
	}
}

// survey returns the jobs to watch and the progress to send.
func (w *Worker) survey(now time.Time) (old map[*source][]*Job, reports map[*source][]progressReport) {
	old, reports = map[*source][]*Job{}, map[*source][]progressReport{}
	note := func(job *Job) {
		if now.Sub(job.received) >= watchAfter {
			old[job.source] = append(old[job.source], job)
		}
	}
	w.jobs.each(note)
	w.slots.each(func(s *slot) {
		if s.lost != nil {
			return
		}
		note(s.job)
		if from := s.job.source; s.progress.unsent && !from.watch.reporting.Load() {
			s.progress.unsent = false
			reports[from] = append(reports[from], progressReport{s, s.job, s.progress})
		}
	})
	return old, reports
}

// renewWatch replaces the requests of a queue unless they cover all jobs.
func (s *source) renewWatch(ctx context.Context, wg *sync.WaitGroup, jobs []*Job, now time.Time, answers chan<- watchAnswer) {
	state := &s.watch
	if len(jobs) > 0 && !slices.ContainsFunc(jobs, func(job *Job) bool { return !state.jobs[job] }) {
		return
	}
	if state.cancel != nil {
		state.cancel()
	}
	state.jobs, state.cancel = nil, nil
	state.round++
	if len(jobs) == 0 || now.Before(state.pauseUntil) {
		return
	}
	server := s.worker.client.PeekFacts()
	if !server.MayHave(rpc.FeatureWatchLeases) {
		return // Extensions bring the news, later.
	}
	state.jobs = make(map[*Job]bool, len(jobs))
	for _, job := range jobs {
		state.jobs[job] = true
	}
	requests, cancel := context.WithTimeout(ctx, watchWait+polling.Grace)
	state.cancel = cancel
	for part := range slices.Chunk(jobs, server.BatchItems(maxResultBatch)) {
		a := watchAnswer{source: s, round: state.round}
		wg.Go(func() {
			a.over, a.err = s.watchLeases(requests, part)
			select {
			case answers <- a:
			case <-ctx.Done():
			}
		})
	}
}

// watchLeases waits until some of the leases are over, and returns why.
func (s *source) watchLeases(ctx context.Context, jobs []*Job) (map[*Job]error, error) {
	c := s.worker.client
	request := &v1.WatchLeasesRequest{Namespace: c.Namespace, Queue: s.queue, Wait: durationpb.New(watchWait)}
	for _, job := range jobs {
		request.LeaseTokens = append(request.LeaseTokens, job.token)
	}
	response, err := c.Tasks.WatchLeases(ctx, request)
	if err != nil {
		return nil, err
	}
	if len(response.GetResults()) != len(jobs) {
		return nil, wire.ErrResultCount
	}
	over := map[*Job]error{}
	for i, result := range response.Results {
		if err := reason.FromItem(result.GetError()); leaseOver(err) {
			over[jobs[i]] = err
		}
	}
	return over, nil
}

// leaseOver reports whether an item's error is about its lease, and not about the server or the caller.
func leaseOver(err error) bool { return reason.LeaseOver.Has(reason.Of(err)) }

// endLeases stops the jobs whose leases are over, whether they are running or waiting.
func (w *Worker) endLeases(over map[*Job]error) {
	if len(over) == 0 {
		return
	}
	var ended []*Job
	for _, job := range w.jobs.remove(func(job *Job) bool { return over[job] != nil }) {
		for ; job != nil; job = job.next {
			switch err := over[job]; {
			case err == nil: // It was only in the same group.
				w.results.snooze(job, 0)
				continue
			case cancelled(err):
				w.results.stopped(job)
			}
			ended = append(ended, job)
		}
	}
	w.slots.each(func(s *slot) {
		if err := over[s.job]; err != nil && s.lose(err) {
			ended = append(ended, s.job)
		}
	})
	for _, job := range ended {
		w.leaseEnded(job, over[job])
	}
}

// leaseEnded reports that the server has ended the lease of a job.
func (w *Worker) leaseEnded(job *Job, err error) {
	if errors.Is(err, taskerr.ErrTaskCancelled) {
		w.reportCancelled("extend", job, err)
		return
	}
	w.leasesLost.Add(1)
	w.report("extend", job, err)
}

func (w *Worker) reportCancelled(op string, job *Job, err error) {
	w.cancelled.Add(1)
	switch {
	case w.opts.OnCancel != nil:
		w.opts.OnCancel(job.View)
	case w.opts.OnError != nil:
		w.report(op, job, err)
	default:
		w.log.Write(slog.LevelInfo, "cancelled", "a task was cancelled", "id", job.ID(), "kind", job.Kind())
	}
}
