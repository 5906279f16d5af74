//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// shopOptions are the flags that only runs of the shop have.
type shopOptions struct {
	languages string // separated by commas, or "all"
	release   string
	json      bool
}

// shopPlan is a run of the shop that has yet to start.
type shopPlan struct {
	name    string // as it was asked for
	seed    uint64
	faults  []shopFault
	code    shop.Code
	program string
	release string // that the program is of, if any
}

// shopResult is what came of it.
type shopResult struct {
	Language string
	Faults   string
	Seed     uint64
	Passed   bool
	Audit    audit.Report
	// Problems are what the audit cannot see, such as a crash or a fault that could not be injected.
	Problems []string
	// Kept is the run's directory, if it still exists.
	Kept string
}

// runShops runs the shop for each wanted list of faults, in each language and with each seed.
func (o options) runShops(ctx context.Context, out io.Writer, wanted []string) (right bool, err error) {
	plans, err := o.planShops(wanted)
	if err != nil {
		return false, err
	}
	if o.shop.release != "" {
		o.source, err = releases.Source(ctx, o.shop.release)
		if err != nil {
			return false, err
		}
	}
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	if o.program == "" {
		fmt.Fprintln(os.Stderr, "Building the server. The first time takes a few minutes.")
	}
	for i, p := range plans {
		plans[i].program, err = b.build(p.steered(), asItIs)
		if err != nil {
			return false, err
		}
	}

	out = &sharedWriter{out: out}
	var failed atomic.Bool
	var group errgroup.Group
	group.SetLimit(o.beside)
	for _, p := range plans {
		group.Go(func() error {
			res, err := o.runShop(ctx, p)
			if err != nil {
				return err
			}
			if !res.Passed {
				failed.Store(true)
			}
			return o.printShop(out, res)
		})
	}
	err = group.Wait()
	return !failed.Load(), err
}

func (o options) planShops(wanted []string) (plans []shopPlan, err error) {
	switch {
	case o.engine != onRaft && o.engine != onPostgres:
		return nil, fmt.Errorf("the shop runs on %s or %s, not on %q", onRaft, onPostgres, o.engine)
	case o.runs < 1 || o.beside < 1 || o.lasts <= 0:
		return nil, errors.New("-runs, -beside and -time must be positive")
	case o.shop.release != "" && !slices.Contains(releases.Since(firstWithSteps), o.shop.release):
		return nil, fmt.Errorf("the shop runs on these releases: %s", strings.Join(releases.Since(firstWithSteps), ", "))
	}
	languages := strings.Split(o.shop.languages, ",")
	if o.shop.languages == "all" {
		languages = shop.Languages
	}
	for _, language := range languages {
		code, err := shop.Load(language)
		if err != nil {
			return nil, err
		}
		for i := range o.runs * len(wanted) {
			p := shopPlan{name: wanted[i%len(wanted)], seed: o.seed + uint64(i/len(wanted)), code: code, release: o.shop.release}
			p.faults, err = chooseShopFaults(p.name, o.engine, p.seed)
			if err != nil {
				return nil, err
			}
			if p.release != "" && (p.name == "week" || p.name == "cluster") {
				p.faults = slices.DeleteFunc(p.faults, func(f shopFault) bool { return f.unreleased })
			}
			plans = append(plans, p)
		}
	}
	return plans, nil
}

// firstWithSteps is the first release that has all that the shop uses.
const firstWithSteps = "229672a9"

func (p shopPlan) has(name string) bool {
	return slices.ContainsFunc(p.faults, func(f shopFault) bool { return f.name == name })
}

// steered reports whether the run needs a program whose clock and disk can be set wrong.
func (p shopPlan) steered() bool { return p.has(slowSyncs) || p.has(wrongClock) }

// shopNeedsMounts tells whether one of the wanted runs fills a volume.
func (o options) shopNeedsMounts(wanted []string) bool {
	return slices.ContainsFunc(wanted, func(name string) bool {
		faults, _ := chooseShopFaults(name, o.engine, o.seed) // planShops reports the error.
		return shopPlan{faults: faults}.has(fullVolume)
	})
}

func (o options) printShop(out io.Writer, res shopResult) error {
	if o.shop.json {
		return json.NewEncoder(out).Encode(res)
	}
	verdict := "right"
	if !res.Passed {
		verdict = "WRONG"
	}
	lines := []string{fmt.Sprintf("%s, %s, seed %d: %s  %v", res.Language, res.Faults, res.Seed, verdict, res.Audit)}
	lines = slices.Concat(lines, res.Audit.Findings(), res.Problems)
	if res.Kept != "" {
		again := fmt.Sprintf("make shop SHOP=%s FAULTS=%s SEED=%d EACH=%v ENGINE=%s", res.Language, res.Faults, res.Seed, o.lasts, o.engine)
		if o.shop.release != "" {
			again += " RELEASE=" + o.shop.release
		}
		lines = append(lines, "kept: "+res.Kept+"; again: "+again)
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n    "))
	return err
}
