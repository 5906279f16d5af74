//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/test/assistant"
	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
)

// The recipes that the assistant can be written with.
const currentRecipes, oldRecipes = "current", "04c242f4"

// assistantRun is a run of examples/assistant on the shop's cluster.
type assistantRun struct {
	*shopRun
	app     *assistant.App
	version assistant.Version
	// erases says that the run erases a further tenant instead of injecting the usual faults.
	erases bool
	// quotas says that it tries the provider's limit instead, and figures has what that has measured.
	quotas  bool
	figures []string
}

// runAssistants does one run for each seed.
func (o options) runAssistants(ctx context.Context, out io.Writer, wanted []string) (right bool, err error) {
	if len(wanted) > 0 || (o.assistant != currentRecipes && o.assistant != oldRecipes) || o.runs < 1 || o.beside < 1 {
		return false, fmt.Errorf("-assistant is %s or %s, takes no scenario, and needs positive -runs and -beside", currentRecipes, oldRecipes)
	}
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	program, err := b.build(false, asItIs)
	if err != nil {
		return false, err
	}
	out = &sharedWriter{out: out}
	var failed atomic.Bool
	var group errgroup.Group
	group.SetLimit(o.beside)
	for i := range uint64(o.runs) {
		group.Go(func() error {
			passed, err := o.runAssistant(ctx, out, program, o.seed+i)
			if !passed {
				failed.Store(true)
			}
			return err
		})
	}
	err = group.Wait()
	return !failed.Load(), err
}

// runAssistant prints the outcome of one run, and keeps its directory if it fails.
func (o options) runAssistant(ctx context.Context, out io.Writer, program string, seed uint64) (passed bool, _ error) {
	plan := shopPlan{name: o.assistant, seed: seed, code: shop.Code{Language: "assistant"}, program: program}
	base, end, err := o.newShopRun(ctx, plan, 3*runTime)
	if err != nil {
		return false, err
	}
	defer end()
	r := &assistantRun{shopRun: base, version: assistant.Version{OldRecipes: o.assistant == oldRecipes, Plain: o.erase}, erases: o.erase, quotas: o.quotas}
	report, err := r.perform()
	if ctx.Err() != nil {
		return false, fmt.Errorf("the run was ended; its directory is %s", r.dir)
	}
	if err != nil {
		r.blame(err.Error())
	}
	findings := slices.Concat(report.Findings(), r.wrong)
	verdict := "right"
	if len(findings) > 0 {
		verdict = "WRONG"
	}
	lines := append([]string{fmt.Sprintf("assistant, %s recipes, seed %d: %s  %v", o.assistant, seed, verdict, report)}, findings...)
	if o.quotas {
		lines = slices.Concat([]string{fmt.Sprintf("assistant under quotas, seed %d: %s", seed, verdict)}, r.figures, findings)
	}
	if len(findings) > 0 || o.keep {
		lines = append(lines, fmt.Sprintf("kept: %s; again: make assistant RECIPES=%s SEED=%d ENGINE=%s FLAGS='-erase=%t -quotas=%t'",
			r.dir, o.assistant, seed, o.engine, o.erase, o.quotas))
	} else if err := os.RemoveAll(r.dir); err != nil {
		return false, err
	}
	_, err = fmt.Fprintln(out, strings.Join(lines, "\n    "))
	return len(findings) == 0, err
}

func (r *assistantRun) perform() (report audit.Report, err error) {
	defer r.close()
	r.progress("starting the cluster and the assistant")
	cluster, err := r.startCluster()
	if err != nil {
		return report, fmt.Errorf("nothing was tested: %w", err)
	}
	supervising, endSupervision := context.WithCancel(r.ctx)
	var supervisor sync.WaitGroup
	supervisor.Go(func() { r.supervise(supervising) })
	defer supervisor.Wait()
	defer endSupervision()

	r.app, err = assistant.Start(r.ctx, cluster, r.dir, r.version)
	if err != nil {
		return report, fmt.Errorf("nothing was tested: %w", err)
	}
	defer func() { err = errors.Join(err, r.app.Close()) }()
	if r.quotas {
		return report, r.tryQuotas()
	}
	users := assistant.StartUsers(r.ctx, r.app, r.seed, "acme", "globex", "initech")
	if r.erases {
		err = r.eraseTenant()
	} else {
		err = r.injectAll()
	}
	r.progress("waiting for the last tasks")
	users.Close()
	report, settleErr := r.settle(users)
	if min(report.Refunds, report.Expired, report.LateClicks, report.Uploads) == 0 {
		r.blame("too little has happened to prove anything")
	}
	return report, errors.Join(err, settleErr)
}

// injectAll lets the faults come in an order that the seed decides.
func (r *assistantRun) injectAll() error {
	type fault struct {
		name   string
		inject func() error
	}
	killWorker := fault{"a worker is killed", r.killWorker}
	faults := []fault{
		killWorker, killWorker, killWorker,
		{"a node is killed", r.killNode},
		{"the provider answers 429", func() error { return r.failProvider(http.StatusTooManyRequests) }},
		{"the provider answers 503", func() error { return r.failProvider(http.StatusServiceUnavailable) }},
		{"a deploy renames steps", r.renameSteps},
		{"a deploy renames a field", r.renameField},
	}
	r.rnd = rand.New(rand.NewPCG(r.seed, 0))
	r.rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, f := range faults {
		r.sleep(r.between(4, 7))
		r.progress(f.name)
		if err := f.inject(); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	r.sleep(r.between(4, 7))
	return nil
}

func (r *assistantRun) killWorker() error {
	worker := r.app.Workers[r.rnd.IntN(len(r.app.Workers))]
	return errors.Join(worker.Kill(), worker.Start(r.ctx))
}

func (r *assistantRun) failProvider(status int) error {
	d := r.between(2, 4)
	defer r.sleep(d)
	return r.app.Provider.Fail(r.ctx, status, d)
}

// rollOut deploys the version to one process after the other, so that the old and the new take turns for a while.
func (r *assistantRun) rollOut() error {
	for _, p := range append(slices.Clone(r.app.Workers), r.app.Web) {
		if err := r.app.Deploy(r.ctx, p, r.version); err != nil {
			return err
		}
		r.sleep(r.between(2, 4))
	}
	return nil
}

func (r *assistantRun) renameSteps() error {
	r.version.RenamedSteps = true
	return r.rollOut()
}

// renameField deploys a mistake, and then what the errors ask for.
func (r *assistantRun) renameField() error {
	r.version.RenamedField = true
	if err := r.rollOut(); err != nil {
		return err
	}
	r.version.ReadsOldField = true
	return r.rollOut()
}

// settle audits once nothing is missing any more, or nothing has happened for longer than a lease and a retry take.
func (r *assistantRun) settle(users *assistant.Users) (report audit.Report, _ error) {
	const rest = 30 * time.Second
	var told audit.Told
	var record []audit.Call
	changed := time.Now()
	err := await.Poll(r.ctx, settleLimit, time.Second, func() error {
		told = users.Told(r.ctx)
		calls, err := r.app.Provider.Record(r.ctx)
		if err != nil {
			return err
		}
		if len(calls) > len(record) {
			changed = time.Now()
		}
		record = calls
		report = audit.Check(told, record)
		if len(report.Harms[audit.Unanswered])+len(report.Harms[audit.WrongDocument]) > 0 && time.Since(changed) < rest {
			return errors.New("the assistant does not come to rest")
		}
		return nil
	})
	return report, errors.Join(err, r.save("told.json", told), r.save("record.json", record))
}
