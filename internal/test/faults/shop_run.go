//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// shopRun is a run whose load is the shop and whose judge is the audit. It has no history, and its nodes have no connections:
// the operator uses the command line.
type shopRun struct {
	*run
	plan      shopPlan
	shop      *shop.Shop
	customers *shop.Customers
	// serving are the members of the first replica set.
	serving []*node
	rootKey string
	broken  []audit.Period // see audit.Options
	monitor *shopMonitor   // nil unless the alerts are audited
}

const (
	// settleLimit is long enough for a task to lose the leases of all its attempts.
	settleLimit = 3 * time.Minute
	// leastRequests is how many of each sort a run needs to prove anything.
	leastRequests = 30
)

// runShop does one run, and keeps its directory if it fails.
func (o options) runShop(ctx context.Context, p shopPlan) (shopResult, error) {
	res := shopResult{Language: p.code.Language, Faults: p.name, Seed: p.seed}
	r, end, err := o.newShopRun(ctx, p, time.Duration(len(p.faults)+1)*(o.lasts+runTime+2*audit.AlertLimit))
	if err != nil {
		return res, err
	}
	defer end()
	res.Audit, err = r.perform(o.lasts)
	if ctx.Err() != nil {
		return res, fmt.Errorf("the run was ended; its directory is %s", r.dir)
	}
	if err := errors.Join(err, r.ctx.Err()); err != nil {
		r.blame(err.Error())
	}
	res.Problems = r.wrong
	res.Passed = len(res.Problems) == 0 && len(res.Audit.Harms) == 0
	if res.Passed && !o.keep {
		return res, os.RemoveAll(r.dir)
	}
	res.Kept = r.dir
	return res, nil
}

// newShopRun makes the directory of a run that may take some time. The caller must call end.
func (o options) newShopRun(ctx context.Context, p shopPlan, limit time.Duration) (_ *shopRun, end func(), _ error) {
	if ctx.Err() != nil {
		return nil, nil, ctx.Err()
	}
	parent, err := filepath.Abs(o.dir)
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp(parent, fmt.Sprintf("shop-%s-%d-", p.code.Language, p.seed))
	if err != nil {
		return nil, nil, err
	}
	file, err := os.Create(filepath.Join(dir, "run.log"))
	if err != nil {
		return nil, nil, err
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	c := &cluster{dir: dir, program: p.program, wires: newWires(), engine: o.engine}
	r := &shopRun{plan: p, run: &run{cluster: c, seed: p.seed, ctx: limited, began: time.Now(), log: file}}
	if o.verbose {
		r.log = io.MultiWriter(file, os.Stderr)
	}
	return r, func() {
		cancel()
		_ = file.Close() // It has no buffer.
	}, nil
}

// progress is say for what the user sees even without -v.
func (r *shopRun) progress(text string) {
	r.say("%s", text)
	fmt.Fprintf(os.Stderr, "  %s, %s, seed %d, after %.0f s: %s\n", r.plan.code.Language, r.plan.name, r.seed, time.Since(r.began).Seconds(), text)
}

func (r *shopRun) perform(each time.Duration) (report audit.Report, err error) {
	defer r.close()
	r.progress("starting the cluster and the shop")
	cluster, err := r.startCluster()
	if err != nil {
		return report, fmt.Errorf("nothing was tested: %w", err)
	}
	supervising, endSupervision := context.WithCancel(r.ctx)
	var supervisor sync.WaitGroup
	supervisor.Go(func() { r.supervise(supervising) })
	defer supervisor.Wait()
	defer endSupervision()

	r.shop, err = shop.Start(r.ctx, r.plan.code, cluster, r.dir, shop.Options{Standby: r.plan.has(switchover), Encryption: r.plan.has(keyRotation)})
	if err != nil {
		return report, fmt.Errorf("nothing was tested: %w", err)
	}
	defer r.shop.Close()
	// A dead task is rightly announced.
	r.customers = shop.StartCustomers(r.ctx, r.shop.URL, r.seed, !r.plan.has(calm.name))
	defer r.customers.Leave()
	if err := await.Poll(r.ctx, await.Limit, time.Second, r.working); err != nil {
		return report, errors.Join(fmt.Errorf("the shop does not work even without faults: %w", err), r.shop.Check())
	}

	if err := r.injectAll(each); err != nil {
		r.blame(err.Error())
		r.customers.Leave() // The fault may still be there, so they could wait for ever.
	}
	r.progress("waiting for the last tasks")
	r.customers.Close()
	if err := r.settle(); err != nil {
		r.blame(err.Error())
	}
	r.customers.Leave()
	for _, n := range r.nodes {
		if text, crashed := n.crash(); crashed {
			r.blame(n.name + " crashed: " + text)
		}
	}
	ledger, err := r.shop.Ledger()
	if err != nil {
		return report, err
	}
	report = r.audit(ledger)
	if report.Unreached > 0 && !r.plan.has(deploys) && !r.plan.has(switchover) && !r.plan.has(keyRotation) {
		r.blame("the web application was down without a deploy")
	}
	if report.FailedAdds > 0 && len(r.plan.faults) == 0 {
		r.blame("adds failed without a fault")
	}
	if r.plan.has(keyRotation) {
		err = r.searchCluster()
	}
	err = errors.Join(err, r.auditAlerts(&report))
	return report, errors.Join(err, r.shop.Check(), r.save("ledger.json", ledger), r.save("told.json", r.customers.Told()))
}

// working returns nil once the shop has accepted enough requests, and has had every sort of effect.
func (r *shopRun) working() error {
	ledger, err := r.shop.Ledger()
	if err != nil {
		return err
	}
	if err := hasEveryEffect(ledger); err != nil {
		return err
	}
	if report := r.audit(ledger); min(report.Emails, report.Events, report.Orders) < leastRequests {
		return fmt.Errorf("it has accepted too little: %v", report)
	}
	return nil
}

func hasEveryEffect(entries []audit.Entry) error {
	for _, effect := range []string{"email", "event", "charge", "pack", "ship", "refund", "invoice"} {
		if !slices.ContainsFunc(entries, func(e audit.Entry) bool { return e.Effect == effect }) {
			return fmt.Errorf("the ledger has no %s", effect)
		}
	}
	return nil
}

// injectAll injects one kind of fault after the other. The cluster must become healthy after each.
func (r *shopRun) injectAll(each time.Duration) error {
	if len(r.plan.faults) == 0 {
		recorded.Pause(r.ctx, each)
	}
	for i, f := range r.plan.faults {
		r.progress(fmt.Sprintf("%s (%d of %d)", f.name, i+1, len(r.plan.faults)))
		r.rnd = rand.New(rand.NewPCG(r.seed, f.stream()))
		began := time.Now()
		r.end = began.Add(each)
		for again := true; again; again = f.repeats && r.more() {
			if err := f.inject(r); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
		}
		if f.name == badRelease || f.name == workerKills {
			r.broken = append(r.broken, audit.Period{From: began, To: time.Now()})
		}
		if err := r.awaitHealthy(); err != nil {
			return fmt.Errorf("after %s: %w", f.name, err)
		}
	}
	return nil
}

// settle waits until nothing more will happen. The server's counts only delay the audit, and have no say in its verdict.
func (r *shopRun) settle() error {
	// Counts miss a task that is on its way between partitions, so they must stay at zero for some rounds.
	// Before anything is declared missing, they must do so for longer.
	const roundsIfPassed, roundsIfFailed = 3, 20
	quietRounds := 0
	last := ""
	for deadline := time.Now().Add(settleLimit); time.Now().Before(deadline) && recorded.Pause(r.ctx, time.Second); {
		ledger, err := r.shop.Ledger()
		if err != nil {
			return err
		}
		report := r.audit(ledger)
		state := fmt.Sprint(len(ledger), report.Findings())
		quietRounds++
		if state != last || !r.idle() {
			quietRounds = 0
		}
		last = state
		if quietRounds >= roundsIfFailed || (quietRounds >= roundsIfPassed && len(report.Harms) == 0) {
			return nil
		}
	}
	return fmt.Errorf("the queues still have work %v after the last request", settleLimit)
}

// idle reports whether all tasks have ended, are dead, or wait for something else than a worker or a time.
func (r *shopRun) idle() bool {
	var queues []struct {
		Counts *struct{ Ready, Leased, Retrying, Delayed int }
	}
	if !r.shop.OutboxIsEmpty() || r.query(&queues, "queue", "list") != nil {
		return false
	}
	for _, q := range queues {
		if c := q.Counts; c == nil || c.Ready+c.Leased+c.Retrying+c.Delayed > 0 {
			return false
		}
	}
	return true
}

func (r *shopRun) audit(ledger []audit.Entry) audit.Report {
	return audit.Check(r.customers.Told(), ledger, audit.Options{
		WorkersKilled: r.plan.has(workerKills),
		Broken:        r.broken,
	})
}

func (r *shopRun) save(name string, value any) error {
	text, err := json.MarshalIndent(value, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.dir, name), text, 0o600)
}
