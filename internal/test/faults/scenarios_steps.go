//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Each of so many callers takes its share of the runs through the pipeline, one after the other.
const pipelineRuns, pipelineCallers = 2000, 200

// pipelines drives runs on one cluster.
type pipelines struct {
	*run
	addresses string
	client    *switchyard.Client
	output    *os.File // of all workers
	workers   [3]*harness.Process
	ended     atomic.Int64
	// before is the history of the cluster that this one was restored from.
	before []history.RunEvent
	// began is before the first add, in this cluster or in the one that it was restored from.
	began time.Time
}

func stepsUnderFaults(r *run) {
	r.operate("add s2", exists, addSet("s2"))
	r.operate("add s3", exists, addSet("s3"))
	runs := make([]switchyard.TaskRef, pipelineRuns)
	for i := range runs {
		runs[i] = switchyard.TaskRef{Queue: runsQueue, ID: switchyard.NewID()}
		if i%3 == 0 {
			runs[i].Key = fmt.Sprint("customer-", i%100)
		}
	}
	for _, queue := range []string{runsQueue, partsQueue} {
		r.putQueue(queue, &v1.QueueConfig{Partitions: 4, KeyConcurrency: proto.Int32(1), LeaseTime: durationpb.New(leaseTime),
			MaxAttempts: api.UnlimitedAttempts, Retry: &v1.RetryPolicy{NoBackoff: true}})
	}
	p := &pipelines{run: r, began: time.Now()}
	backups := &constrainedRun{run: r}
	var backup taken
	events, err := p.drive(runs, func() {
		defer r.keepMoving()()
		for made, round := false, 0; p.ended.Load() < pipelineRuns*9/10 && r.ctx.Err() == nil; round++ {
			for !made && p.ended.Load() > pipelineRuns/2 && r.ctx.Err() == nil {
				backup, made = backups.backUp()
			}
			p.disturb(round)
		}
	})
	if err == nil {
		err = p.finishRestored(backups, backup, runs, events)
	}
	if err != nil {
		r.fault("%v", err)
	}
}

// disturb changes partitions and kills a worker and a node. It is paced by progress, so that a slow machine tests no less.
func (p *pipelines) disturb(round int) {
	goal := p.ended.Load() + pipelineRuns/20
	partitions := []int32{8, 2, 5}[round%3]
	err := p.eventually(waitLimit, func() error {
		_, err := p.client.Queues().Update(p.ctx, []string{runsQueue, partsQueue}[round%2], switchyard.QueueConfig{Partitions: int(partitions)}, "partitions")
		return err
	})
	worker := round % len(p.workers)
	victim := p.masterOr(0.6)
	p.say("%d runs have ended; %d partitions; kill worker %d and %s", p.ended.Load(), partitions, worker, victim.name)
	p.workers[worker].Kill()
	victim.kill()
	p.start(victim)
	err = errors.Join(err, p.hire(worker), victim.waitReady(p.ctx, waitLimit), p.eventually(waitLimit, func() error {
		if n := p.ended.Load(); n < min(goal, pipelineRuns) {
			return fmt.Errorf("only %d runs have ended", n)
		}
		return nil
	}))
	if err != nil {
		p.fault("%v", err)
	}
}

func (p *pipelines) hire(i int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := harness.Command(p.ctx, self)
	cmd.Env = append(cmd.Env, workerVariable+"="+p.addresses)
	cmd.Stdout = p.output
	cmd.Stderr = p.output
	p.workers[i], err = harness.Spawn(cmd, p.output.Name())
	return err
}

// drive takes all runs to their ends while meanwhile runs, and judges and returns their history.
func (p *pipelines) drive(runs []switchyard.TaskRef, meanwhile func()) (events []history.RunEvent, err error) {
	for _, n := range p.nodes {
		p.addresses = strings.TrimPrefix(p.addresses+","+n.addr, ",")
	}
	if p.client, err = switchyard.Dial(p.addresses, switchyard.WithLogger(slog.New(slog.DiscardHandler))); err != nil {
		return nil, err
	}
	defer p.client.Close()
	if p.output, err = os.OpenFile(filepath.Join(p.dir, "runs.jsonl"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return nil, err
	}
	defer p.output.Close()
	for i := range p.workers {
		if err := p.hire(i); err != nil {
			return nil, err
		}
		defer func() { p.workers[i].Kill() }()
	}
	// What a backup must have is not sent again.
	known := map[history.RunEvent]bool{}
	for _, e := range p.before {
		known[history.RunEvent{Op: e.Op, Task: e.Task, Name: e.Name, Value: e.Value}] = !e.Undone
	}
	var callers sync.WaitGroup
	for share := range slices.Chunk(runs, pipelineRuns/pipelineCallers) {
		callers.Go(func() {
			for _, task := range share {
				p.follow(task, known)
			}
		})
	}
	meanwhile()
	callers.Wait()
	var violations []history.Violation
	// The last children that nobody waits for are still on their way.
	err = p.eventually(waitLimit, func() (err error) {
		events, err = p.history()
		if violations = history.CheckRuns(events); len(violations) > 0 {
			return errors.New("the runs have broken a rule")
		}
		return err
	})
	p.say("%d runs have ended, with %d events and %d violations", p.ended.Load(), len(events), len(violations))
	p.violated(violations)
	return events, err
}

// follow adds a run, signals it, and waits for its end.
func (p *pipelines) follow(task switchyard.TaskRef, known map[history.RunEvent]bool) {
	do := func(op history.RunOp, name, value string, call func() error) {
		e := history.RunEvent{Op: op, Task: task.ID, Name: name, Value: value}
		if known[e] && op != history.RunEnded {
			return
		}
		if err := p.eventually(waitLimit, call); err != nil {
			p.fault("%+v: %v", e, err)
			return
		}
		witness(p.output, e)
	}
	do(history.RunAdded, "", "", func() error { return p.add(task) })
	for i, name := range signalNames {
		do(history.SignalSent, name, name+task.ID, func() error {
			recorded.Pause(p.ctx, time.Duration(i*rand.IntN(2000))*time.Millisecond)
			return p.client.Signal(p.ctx, task, name, name+task.ID)
		})
	}
	do(history.RunEnded, "", "", func() error {
		received, err := switchyard.AwaitResult[map[string]string](p.ctx, p.client, task)
		for name, value := range received {
			witness(p.output, history.RunEvent{Op: history.SignalReceived, Task: task.ID, Name: name, Value: value})
		}
		return err
	})
	p.ended.Add(1)
}

// add adds a run that a backup may have already. On a slow machine its ID can be too old to be recognised as a repeat.
func (p *pipelines) add(task switchyard.TaskRef) error {
	if time.Since(p.began) > time.Duration(rows.DedupWindow)-time.Minute {
		_, err := p.client.Get(p.ctx, runsQueue, task.ID, switchyard.ByKey(task.Key))
		if !errors.Is(err, switchyard.ErrTaskNotFound) {
			return err
		}
	}
	_, err := p.client.Add(p.ctx, runsQueue, switchyard.Task{ID: task.ID, Key: task.Key, Kind: "pipeline", Payload: []byte("null")})
	return err
}

func (p *pipelines) history() ([]history.RunEvent, error) {
	data, err := os.ReadFile(p.output.Name())
	events := slices.Clone(p.before)
	for line := range bytes.Lines(data) {
		// The file also has the workers' logs.
		if e := (history.RunEvent{}); json.Unmarshal(line, &e) == nil {
			events = append(events, e)
		}
	}
	return events, err
}

// finishRestored takes the runs to their ends once more, in a cluster that is restored from the middle of their history.
func (p *pipelines) finishRestored(backups *constrainedRun, b taken, runs []switchyard.TaskRef, events []history.RunEvent) error {
	r, err := backups.restoredCluster(b)
	if err != nil {
		return err
	}
	defer r.close()
	next := &pipelines{run: r, began: p.began}
	for _, e := range events {
		e.Undone = e.At >= b.began-int64(clockError)
		if e.At <= b.done+int64(clockError) && e.Op != history.RunEnded && e.Op != history.SignalReceived {
			next.before = append(next.before, e)
		}
	}
	_, err = next.drive(runs, func() {})
	backups.adopt(r)
	return err
}
