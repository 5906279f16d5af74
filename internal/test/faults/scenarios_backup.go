//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// leastBackups is how many backups a run makes, however slow the machine is.
const leastBackups = 3

// taken is a backup, with the times between which its command ran.
type taken struct {
	ID          string `json:"id"`
	Tasks       int    `json:"tasks"`
	began, done int64
}

func backups(r *run) {
	r.operate("add s2", exists, addSet("s2"))
	r.operate("add s3", exists, addSet("s3"))
	// Messages between partitions are then under way for much of the time.
	r.slowWires(time.Duration(2+r.seed%3*4) * time.Millisecond)
	t := newConstrainedRun(r).withHandlers()
	t.startClients()
	t.flow()
	t.schedule("tick")
	r.end = r.end.Add(time.Since(time.Unix(0, r.harmed)))

	stopMoving := r.keepMoving()
	var all []taken
	for (r.more() || len(all) < leastBackups) && r.ctx.Err() == nil {
		recorded.Pause(r.ctx, time.Duration(200+r.rnd.IntN(800))*time.Millisecond)
		if b, ok := t.backUp(); ok {
			all = append(all, b)
		}
	}
	t.adding.Store(false)
	t.producers.Wait()
	t.working.Store(false)
	t.workers.Wait()
	stopMoving()

	// Whatever is listed must be whole, including what a killed command has left.
	if _, err := r.switchyard(r.ctx, r.nodes[0], "backup", "verify", "--all"); err != nil || len(all) == 0 {
		r.fault("verifying %d backups: %v", len(all), err)
		return
	}
	if err := t.restore(all[r.rnd.IntN(len(all))]); err != nil {
		r.fault("%v", err)
	}
}

// keepMoving sends all buckets to one of three replica sets after another, until stop is called.
func (r *run) keepMoving() (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var mover sync.WaitGroup
	rnd := r.fork()
	mover.Go(func() {
		for to := rnd.IntN(3); recorded.Pause(ctx, time.Duration(rnd.IntN(1000))*time.Millisecond); to = (to + 1 + rnd.IntN(2)) % 3 {
			r.send(fmt.Sprint("s", 1+to))
		}
	})
	return func() {
		cancel()
		mover.Wait()
	}
}

// switchyard runs a command against a node, and kills it when ctx ends.
func (r *run) switchyard(ctx context.Context, n *node, args ...string) ([]byte, error) {
	cmd := harness.Command(ctx, r.program, append(args, "-o", "json", "--address", n.addr, "--admin-address", n.at(adminPort))...)
	cmd.Env = append(cmd.Env, "SWITCHYARD_BACKUP_LOCATION="+filepath.Join(r.dir, "backups"))
	out, err := harness.Output(cmd)
	return []byte(out), err
}

// backUp runs "backup create". Sometimes it kills the command or a node.
func (t *constrainedRun) backUp() (b taken, ok bool) {
	ctx, kill := context.WithCancel(t.ctx)
	defer kill()
	var harm sync.WaitGroup
	defer harm.Wait()
	after, victim, fate := time.Duration(t.rnd.IntN(300))*time.Millisecond, t.pick(), t.rnd.IntN(6)
	harm.Go(func() {
		switch recorded.Pause(t.ctx, after); fate {
		case 0, 1:
			kill()
		case 2:
			t.say("kill %s", victim.name)
			victim.kill()
			t.start(victim)
			if err := victim.waitReady(t.ctx, waitLimit); err != nil {
				t.fault("%v", err)
			}
		}
	})
	// The history cannot tell whether the backup has a delivery made meanwhile, so no result may build on one.
	t.holding.Store(true)
	defer t.holding.Store(false)
	recorded.Pause(t.ctx, 2*clockError)
	defer recorded.Pause(t.ctx, 2*clockError)
	b.began = t.recorder.Now()
	out, err := t.switchyard(ctx, t.pick(), "backup", "create")
	b.done = t.recorder.Now()
	if err == nil {
		err = json.Unmarshal(out, &b)
	}
	t.say("backup %s of %d tasks in %v: %v", b.ID, b.Tasks, time.Duration(b.done-b.began), err)
	if err != nil && fate > 2 {
		t.fault("an undisturbed backup has failed: %v", err)
	}
	return b, err == nil
}

// rewound returns the history that a backup vouches for. What was acknowledged before it began stands, and requests made
// while it ran may have taken effect or not.
func rewound(from *history.Recorder, b taken) *history.Recorder {
	to := history.NewRecorder()
	for _, x := range from.Records() {
		switch {
		case x.End < b.began-int64(clockError):
		case x.Start > b.done+int64(clockError) || x.Op == history.Deliver:
			continue
		case x.Outcome != history.Refused:
			x.Outcome, x.Into = history.Unknown, ""
		}
		to.Record(x)
	}
	return to
}

// restoredCluster fills a new cluster from a backup. The caller closes it.
func (t *constrainedRun) restoredCluster(b taken) (*run, error) {
	r := &run{scenario: t.scenario, seed: t.seed, ctx: t.ctx, rnd: t.fork(), began: t.began, recorder: t.recorder, log: t.log, load: t.load}
	if err := r.startTarget(filepath.Join(t.dir, "restored"), t.program, t.engine, t.variant == "three"); err != nil {
		return nil, err
	}
	if err := t.restoreInto(r, b); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// restore lets workers empty a restored cluster, and judges the histories.
func (t *constrainedRun) restore(b taken) error {
	r, err := t.restoredCluster(b)
	if err != nil {
		return err
	}
	defer r.close()

	next := &constrainedRun{run: r, fires: t.fires, onFailure: t.onFailure}
	queue := func(q *constrainedQueue) *constrainedQueue {
		q = &constrainedQueue{name: q.name, config: q.config, recorder: rewound(q.recorder, b)}
		next.queues = append(next.queues, q)
		return q
	}
	next.letters, next.limited, next.ordered, next.unique, next.joined = queue(t.letters), queue(t.limited), queue(t.ordered), queue(t.unique), queue(t.joined)
	connect := func(q *constrainedQueue) *client {
		return newClient(r.fork(), q.recorder, r.nodes, q.name, "restored", waitLimit/2)
	}
	// A batch whose members were still being added would wait for them in any queue.
	for _, f := range t.families {
		if f.began <= b.done && f.done >= b.began-int64(clockError) {
			next.addFamily(f, connect(next.limited), connect(next.joined))
		}
	}
	next.working.Store(true)
	for _, q := range next.queues {
		for range 3 {
			c := connect(q)
			next.workers.Go(func() { next.work(q, c) })
		}
	}
	next.lenient = true
	next.drain()
	t.adopt(r)
	return nil
}

// adopt checks the rows of a restored cluster, and takes over what was wrong there.
func (t *constrainedRun) adopt(r *run) {
	if len(r.nodes) > 1 {
		if err := r.checkRows(); err != nil {
			r.fault("%v", err)
		}
	}
	t.violations = append(t.violations, r.violations...)
	for _, text := range r.wrong {
		t.blame("the restored cluster: " + text)
	}
}

// startTarget starts a single node, or a cluster of three replica sets.
func (r *run) startTarget(dir, program, engine string, three bool) (err error) {
	nodes := map[bool]int{true: 3, false: 1}[three]
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if r.cluster, err = newCluster(dir, program, nodes); err != nil {
		return err
	}
	if r.id, r.engine = "restored", engine; engine != onRaft {
		if err := r.useDatabase(noStandby); err != nil {
			r.close()
			return err
		}
	}
	for i, n := range r.nodes {
		n.set = fmt.Sprint("s", i+1)
		if err = errors.Join(err, r.configure(n)); !three {
			n.runAlone()
			n.env = append(n.env, fmt.Sprint("SWITCHYARD_BUCKET_COUNT=", r.buckets))
		}
		err = errors.Join(err, n.start())
	}
	if err == nil && three {
		r.operate("bootstrap", exists, func(ctx context.Context, s v1.ClusterServiceClient) error {
			_, err := s.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{ReplicaSets: 3, Members: 1})
			return err
		})
	}
	for _, n := range r.nodes {
		if err == nil {
			err = n.waitReady(r.ctx, waitLimit)
		}
	}
	if err != nil {
		r.close()
	}
	return err
}

// restoreInto runs "restore" until it is through. At first it kills the command or a node, ever later. The target must then be
// empty, refuse clients, or have everything, which the histories show afterwards.
func (t *constrainedRun) restoreInto(target *run, b taken) error {
	// A cluster that has bootstrapped itself begins by rebalancing.
	if len(target.nodes) > 1 {
		defer target.keepMoving()()
	}
	for after := 20 * time.Millisecond; t.ctx.Err() == nil; after += after / 2 {
		ctx, kill := context.WithCancel(t.ctx)
		var harm sync.WaitGroup
		victim, killNode := target.pick(), t.chance(0.3)
		harm.Go(func() {
			if recorded.Pause(ctx, after) && killNode {
				victim.kill()
				target.start(victim)
			} else {
				kill()
			}
		})
		_, err := t.switchyard(ctx, target.pick(), "restore", b.ID, "--rate", "1MiB")
		kill()
		harm.Wait()
		var state string
		unknown := t.eventually(waitLimit, func() (err error) {
			state, err = target.restoreState()
			return err
		})
		t.say("restore, with a kill after %v: %s; %v", after, state, err)
		if unknown != nil || state == "whole" {
			return unknown
		}
		if err == nil || after > waitLimit {
			return fmt.Errorf("the target is %s after a restore that ended with: %v", state, err)
		}
	}
	return t.ctx.Err()
}

// restoreState finds out what a client sees of a target.
func (r *run) restoreState() (state string, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, callTime)
	defer cancel()
	n := r.pick()
	restoring := func() (bool, error) {
		resp, err := v1.NewBackupServiceClient(n.admin).DescribeBackups(ctx, &v1.DescribeBackupsRequest{})
		return resp.GetRestoring() != "", err
	}
	before, err1 := restoring()
	// Describing a queue loads its partitions, which a node must refuse even if it has not heard of the restore.
	_, err = v1.NewQueueServiceClient(r.pick().conn).DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: mainQueue})
	after, err2 := restoring()
	switch {
	case err1 != nil || err2 != nil || before != after:
		return "", errors.Join(errors.New("the state is changing"), err1, err2)
	case before && err == nil:
		r.fault("a queue is served in the middle of a restore")
		return "serving too early", nil
	case before:
		return "refusing", nil
	case reason.Of(err) == reason.QueueNotFound:
		return "empty", nil
	}
	return "whole", err
}
