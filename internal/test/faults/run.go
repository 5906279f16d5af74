//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// run is one run of a scenario on a cluster of its own.
type run struct {
	*cluster
	scenario scenario
	variant  string
	seed     uint64
	soon     time.Duration // see options
	ctx      context.Context
	// rnd decides what the scenario does; goroutines get others from fork.
	rnd      *rand.Rand
	began    time.Time
	harmed   int64     // when the faults began, by the recorder
	end      time.Time // of the faults
	load     *load
	recorder *history.Recorder
	kept     *history.Recorder // of the queues that are left alone
	log      io.Writer

	mu    sync.Mutex
	heals []func()       // see atEnd
	exits []func() error // see atExit
	wrong []string

	violations []history.Violation // see violated
	figures    string              // see result
}

// Times of a run.
const (
	calmTime = 1500 * time.Millisecond // before the faults
	// waitLimit is how long a run waits for what must come in the end. It tells never from late, so it is
	// long enough for a machine that has much else to do.
	waitLimit = time.Minute
	// runTime is what a run may take besides the faults.
	runTime = 5 * time.Minute
	// clockError is for two readings of one clock.
	clockError = 5 * time.Millisecond
)

// say writes into the run's log.
func (r *run) say(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.log, "%s %6.2f  %s\n", time.Now().UTC().Format("15:04:05.000"), time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// fault notes something that must not be, whatever the history says. Past the run's time limit every call fails, which says
// nothing about the cluster, so it is only logged. Such a run fails anyway.
func (r *run) fault(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if r.ctx.Err() != nil {
		r.say("past the time limit: %s", text)
		return
	}
	r.blame(text)
}

// blame notes a fault that the time limit cannot have caused.
func (r *run) blame(text string) {
	r.mu.Lock()
	r.wrong = append(r.wrong, text)
	r.mu.Unlock()
	r.say("WRONG: %s", text)
}

// violated notes the violations in a history that a scenario keeps by itself. The time limit stops the workers, so past it, work
// that is not done is not known to be lost.
func (r *run) violated(violations []history.Violation) {
	for _, v := range violations {
		if r.ctx.Err() == nil || !slices.Contains(notDone, v.Kind) {
			r.violations = append(r.violations, v)
		}
	}
}

// more tells whether there is time for another fault.
func (r *run) more() bool { return r.ctx.Err() == nil && time.Now().Before(r.end) }

// pause waits for a random time between two numbers of seconds, and not beyond the end of the faults.
func (r *run) pause(from, to float64) { r.pauseBy(r.rnd, from, to) }

func (r *run) pauseBy(rnd *rand.Rand, from, to float64) {
	d := time.Duration((from + (to-from)*rnd.Float64()) * float64(time.Second))
	recorded.Pause(r.ctx, min(d, max(time.Until(r.end), 0)))
}

func (r *run) chance(p float64) bool { return r.rnd.Float64() < p }

// fork makes a source of randomness for another goroutine.
func (r *run) fork() *rand.Rand { return rand.New(rand.NewPCG(r.rnd.Uint64(), r.rnd.Uint64())) }

func (r *run) pick() *node { return r.nodes[r.rnd.IntN(len(r.nodes))] }

// masterOr is the master, or with some luck any node.
func (r *run) masterOr(luck float64) *node {
	n, other := r.master("s1"), r.pick()
	if r.chance(luck) || n == nil {
		return other
	}
	return n
}

// atEnd heals something when the faults are over.
func (r *run) atEnd(heal func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heals = append(r.heals, heal)
}

// atExit cleans something up when all nodes have ended.
func (r *run) atExit(clean func() error) { r.exits = append(r.exits, clean) }

func (r *run) close() {
	r.cluster.close()
	for _, clean := range r.exits {
		if err := clean(); err != nil {
			r.say("%v", err)
		}
	}
}

// eventually waits until a condition holds, which it says with a nil error.
func (r *run) eventually(limit time.Duration, ok func() error) error {
	return await.Poll(r.ctx, limit, 100*time.Millisecond, ok)
}

// perform does all of a run in a directory, which it leaves behind.
func (o options) perform(ctx context.Context, s scenario, variant string, seed uint64, program, dir string, verbose io.Writer) *result {
	ctx, cancel := context.WithTimeout(ctx, o.lasts+s.takes+runTime)
	defer cancel()
	// untested is for what keeps the run from beginning.
	untested := func(err error) *result {
		return &result{scenario: s.name, seed: seed, wrong: []string{fmt.Sprintf("nothing was tested: %v", err)}}
	}
	file, err := os.Create(filepath.Join(dir, "run.log"))
	if err != nil {
		return untested(err)
	}
	defer file.Close()
	r := &run{
		scenario: s, variant: variant, seed: seed, soon: o.soon, ctx: ctx, rnd: rand.New(rand.NewPCG(seed, 0)), began: time.Now(),
		recorder: history.NewRecorder(), kept: history.NewRecorder(), log: io.MultiWriter(file, verbose),
	}
	r.cluster, err = newCluster(dir, program, s.members()+s.spares)
	if err != nil {
		return untested(err)
	}
	defer r.close()
	r.engine = s.engineOf(o.engine)
	r.placement = o.placement
	if err := r.prepare(); err != nil {
		return untested(err)
	}
	supervising, endSupervision := context.WithCancel(ctx)
	var supervisor sync.WaitGroup
	supervisor.Go(func() { r.supervise(supervising) })
	r.load = startLoad(ctx, r.recorder, r.nodes, s.taskRate(), seed, s)
	recorded.Pause(ctx, calmTime)
	r.say("faults begin")
	r.harmed, r.end = r.recorder.Now(), time.Now().Add(o.lasts)
	s.do(r)
	res := r.heal()
	endSupervision()
	supervisor.Wait()
	r.judge(res)
	return res
}

// prepare starts the cluster and makes the queue.
func (r *run) prepare() error {
	if r.placement == placement.ByRing && !r.scenario.releases {
		for _, n := range r.nodes {
			n.env = append(n.env, "SWITCHYARD_MATCHING_PLACEMENT="+r.placement)
		}
	}
	if r.engine != onRaft && r.scenario.needs != bothEngines {
		if err := r.useDatabase(r.scenario.standby); err != nil {
			return err
		}
	}
	if r.scenario.before != nil {
		if err := r.scenario.before(r); err != nil {
			return err
		}
	}
	if r.scenario.alone {
		if err := r.nodes[0].start(); err != nil {
			return err
		}
		if err := r.nodes[0].waitReady(r.ctx, waitLimit); err != nil {
			return err
		}
	} else if err := r.boot(r.ctx, r.scenario.members()); err != nil {
		return err
	}
	err := r.eventually(waitLimit, func() error {
		return r.askQueues(r.ctx, func(ctx context.Context, q v1.QueueServiceClient) error {
			_, err := q.CreateQueue(ctx, &v1.CreateQueueRequest{Queue: mainQueue, Config: &v1.QueueConfig{LeaseTime: durationpb.New(leaseTime)}})
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("making the queue: %w", err)
	}
	return r.fillKept()
}

// supervise starts nodes again that end by themselves, as a service manager does. Only a node that
// suffers from something may do that.
func (r *run) supervise(ctx context.Context) {
	told := map[*node]bool{}
	for recorded.Pause(ctx, 200*time.Millisecond) {
		for _, n := range r.nodes {
			ended, guilty := n.endedByItself()
			if !ended {
				continue
			}
			tell := r.say
			if guilty && !told[n] {
				tell, told[n] = r.fault, true // once: it may end again and again
			}
			tell("%s ended by itself: %s", n.name, n.lastWords())
			recorded.Pause(ctx, 500*time.Millisecond)
			if err := n.restart(); err != nil {
				r.fault("%v", err)
			}
		}
	}
}

// heal ends all faults and measures how long the cluster needs until it works as before.
func (r *run) heal() *result {
	for _, heal := range r.heals {
		heal()
	}
	for _, n := range r.nodes {
		n.thaw()
		if err := n.start(); err != nil {
			r.fault("%v", err)
		}
	}
	res := &result{scenario: r.scenario.name, seed: r.seed, figures: r.figures}
	healed, since := time.Now(), r.recorder.Now()
	r.say("healed")

	// Every node has to take a task, hand it out and take its end: no client of it is stuck.
	var all sync.WaitGroup
	for _, n := range r.nodes {
		all.Go(func() {
			if err := r.eventually(waitLimit, func() error { return r.roundTrip(n) }); err != nil {
				r.fault("%s does not serve after healing: %v", n.name, err)
				return
			}
			r.say("%s serves after %.2f s", n.name, time.Since(healed).Seconds())
		})
	}
	all.Wait()
	res.serving = time.Since(healed)
	err := r.eventually(waitLimit, func() error {
		var found bool
		if res.firstAdd, found = firstAdd(r.recorder.Records(), since); !found {
			return errors.New("no producer could add a task after healing")
		}
		return nil
	})
	if err != nil {
		r.fault("%v", err)
	}
	res.gap = longestGap(r.recorder.Records(), r.harmed, r.recorder.Now())

	// What was acknowledged before is delivered soon.
	r.load.endProducers()
	r.load.hurried.Store(true)
	err = r.eventually(waitLimit, r.empty)
	res.delivered, res.emptied = time.Since(healed), err == nil
	switch {
	case err != nil:
		r.fault("the queue is not empty: %v", err)
	case res.delivered > r.soon:
		r.fault("the last acknowledged task was delivered %.1f s after healing", res.delivered.Seconds())
	}
	r.say("the queue is empty after %.2f s", res.delivered.Seconds())
	r.load.end()
	return res
}

// roundTrip adds a task to a queue of the node's own, takes it and completes it, all through this node.
func (r *run) roundTrip(n *node) error {
	c := recorded.New(n.conn, history.NewRecorder(), "probe-"+n.name, "probe")
	c.Limit = time.Second
	if _, err := c.Add(r.ctx, []*v1.TaskSpec{recorded.NewTask(10)}); err != nil {
		return fmt.Errorf("add: %w", err)
	}
	tasks, err := c.Poll(r.ctx, 10, time.Second, leaseTime)
	if err == nil && len(tasks) == 0 {
		err = errors.New("no task came")
	}
	if err != nil {
		return fmt.Errorf("poll: %w", err)
	}
	if _, err := c.Complete(r.ctx, tasks); err != nil {
		return fmt.Errorf("complete: %w", err)
	}
	return nil
}

// empty tells whether every node counts no task that is to be done.
func (r *run) empty() error {
	for _, n := range r.nodes {
		counts, err := r.client(n).Counts(r.ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		if counts.GetReady() != 0 || counts.GetDelayed()+counts.GetRetrying() != 0 || counts.GetLeased() != 0 {
			return fmt.Errorf("%s counts %v", n.name, counts)
		}
	}
	return nil
}

// client is somebody who asks one node about the queue, with a record.
func (r *run) client(n *node) *recorded.Client {
	c := recorded.New(n.conn, r.recorder, mainQueue, "asker")
	c.Limit = callTime
	return c
}
