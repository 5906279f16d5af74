//go:build linux

package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// firstRelease prepares nodes of the first release, which serves operators at the address of clients.
func firstRelease(r *run) (err error) {
	for _, n := range r.nodes {
		n.env = slices.DeleteFunc(n.env, func(v string) bool { return strings.HasPrefix(v, "SWITCHYARD_ADMIN_") })
		n.admin.Close()
		if n.admin, err = recorded.Dial(n.addr); err != nil {
			return err
		}
	}
	if r.scenario.alone {
		err = dev("fsync")(r)
	}
	return errors.Join(err, r.startAs(releases.Commits()[0]))
}

const sharedAdmin = "SWITCHYARD_ADMIN_SHARED=true"

// migration replaces the first release, which cannot run beside a later one, while the load goes on.
func migration(r *run) {
	if err := migrate(r); err != nil {
		r.fault("%v", err)
	}
}

func migrate(r *run) error {
	backlog, batches := history.NewRecorder(), 2
	switch r.variant {
	case "interrupted":
		batches = 30 // so that the migration takes a while
	case "lagging":
		r.pick().kill()
	case "beside":
		if err := r.startTooEarly(r.pick()); err != nil {
			return err
		}
	}
	r.setQueue("backlog", 4)
	if err := errors.Join(r.fillBacklog(backlog, batches), r.progress()); err != nil {
		return err
	}

	kill := r.variant == "kill" || r.variant != "stop" && r.chance(0.5)
	r.say("the old nodes end; killed: %v", kill)
	var all sync.WaitGroup
	for _, n := range r.nodes {
		if n.running() {
			all.Go(func() { r.down(n, kill) })
		}
	}
	all.Wait()
	for _, n := range r.nodes {
		n.use(r.program, sharedAdmin)
	}
	if r.variant == "interrupted" {
		r.interruptStarts()
	}
	if err := errors.Join(r.up(r.choose(len(r.nodes))...), r.progress()); err != nil {
		return err
	}
	r.say("the new nodes are ready")
	return r.drainBacklog(backlog)
}

// startTooEarly starts this version on a node's directory while the other nodes are old, and then the old one again.
func (r *run) startTooEarly(n *node) error {
	const who = "a new node beside those of the first release"
	old, env := n.program, slices.Clone(n.env)
	r.down(n, r.chance(0.5))
	check := r.unchanged(n, who)
	n.use(r.program, sharedAdmin)
	r.keptOut(n, who)
	check()
	n.program, n.env = old, env // it does not run, and is not wanted
	return errors.Join(r.progress(), r.up(n), r.whole())
}

// interruptStarts kills starting nodes until they have all been ready. The kills come later and later, counted from the
// start and from the beginning of the migration, so that they are spread over both however fast the machine is.
func (r *run) interruptStarts() {
	migrates := func(n *node) bool { return strings.Contains(n.lastWords(), `msg="migrating`) }
	listens := func(n *node) bool {
		words := n.lastWords()
		return strings.Contains(words[strings.LastIndexByte(words, '\n')+1:], "listening for nodes")
	}
	within := func(most time.Duration) time.Duration { return most/2 + time.Duration(r.rnd.Int64N(int64(most/2))) }
	starting, migrating := 50*time.Millisecond, 10*time.Millisecond
	for max(starting, migrating) < waitLimit && r.ctx.Err() == nil {
		r.start(r.nodes...)
		end := time.Now().Add(within(starting))
		for time.Now().Before(end) && !slices.ContainsFunc(r.nodes, migrates) {
			// Nodes do nothing while they listen for older ones, so after the first kills that time does not count.
			if starting > 200*time.Millisecond && slices.ContainsFunc(r.nodes, listens) && r.ctx.Err() == nil {
				end = time.Now().Add(within(starting))
			}
			recorded.Pause(r.ctx, time.Millisecond)
		}
		when, victims := "starting", r.choose(len(r.nodes)-r.rnd.IntN(1+len(r.nodes)/3))
		if i := slices.IndexFunc(r.nodes, migrates); i >= 0 {
			recorded.Pause(r.ctx, within(migrating))
			when, victims = "migrating", append([]*node{r.nodes[i]}, without(victims, r.nodes[i])...)
			migrating += migrating / 2
		} else if !slices.ContainsFunc(r.nodes, func(n *node) bool { return !n.ready() }) {
			return
		} else {
			starting += starting / 4
		}
		r.say("kill %s while %s", names(victims), when)
		for _, n := range victims {
			n.kill()
		}
	}
}

const backlogBatch = 1000

func (r *run) backlogClient(recorder *history.Recorder) *client {
	return newClient(r.fork(), recorder, r.nodes, "backlog", "backlog", waitLimit/2)
}

// fillBacklog adds tasks that wait until the migration is over.
func (r *run) fillBacklog(recorder *history.Recorder, batches int) error {
	c := r.backlogClient(recorder)
	for range batches {
		tasks := make([]*v1.TaskSpec, backlogBatch)
		for i := range tasks {
			tasks[i] = recorded.NewTask(50)
			tasks[i].Priority, tasks[i].FairnessKey = r.rnd.Int32N(6), []string{"", "ann", "ben"}[r.rnd.IntN(3)]
			if i%2 == 0 {
				tasks[i].TimeToLive = durationpb.New(24 * time.Hour)
			}
		}
		for len(tasks) > 0 && r.ctx.Err() == nil {
			tasks = c.add(r.ctx, tasks...)
		}
	}
	if got := history.Check(recorder.Records(), r.rules()).Acknowledged; got != batches*backlogBatch {
		return fmt.Errorf("only %d tasks of the backlog were acknowledged", got)
	}
	return nil
}

func (r *run) drainBacklog(recorder *history.Recorder) error {
	c := r.backlogClient(recorder)
	err := r.eventually(waitLimit, func() error {
		for {
			// Not c.poll: a thousand results may take longer than its leases.
			tasks, _ := c.node().Poll(r.ctx, backlogBatch, 100*time.Millisecond, sdkLeaseTime) // the counts tell
			if len(tasks) == 0 {
				break
			}
			c.complete(r.ctx, tasks...)
		}
		c.next()
		n, err := c.node().Counts(r.ctx)
		if err == nil && n.GetReady()+n.GetDelayed()+n.GetRetrying()+n.GetLeased()+n.GetDead() != 0 {
			err = fmt.Errorf("the backlog counts %v", n)
		}
		return err
	})
	report := history.Check(recorder.Records(), r.rules())
	r.say("backlog: %v", report)
	r.violated(report.Violations)
	return err
}
