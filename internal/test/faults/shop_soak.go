//go:build linux

package main

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// soak is no fault, and no part of the week: the shop runs undisturbed for -time, and the cluster's use of resources must stay level.
var soak = shopFault{name: "soak", inject: (*shopRun).soak}

const (
	soakSamples = 24
	// soakGrowth is how much a figure's mean in the last third may exceed that in the middle third. The first third is the warm-up.
	soakGrowth = 1.1
)

// usage is what all nodes together use.
type usage struct{ memory, disk, goroutines, cpuSeconds, effects float64 }

func (r *shopRun) soak() error {
	for _, queue := range []string{"emails", "accounts", "orders", "invoices"} {
		if err := r.enter("switchyard queue update " + queue + " --keep-completed 2m --keep-result 2m --dead-max-age 2m"); err != nil {
			return err
		}
	}
	interval := time.Until(r.end) / soakSamples
	last, err := r.usage()
	if err != nil {
		return err
	}
	names := []string{"MB of memory", "MB on disk", "goroutines", "µs of CPU per effect"}
	series := make([][]float64, len(names))
	for range soakSamples {
		r.sleep(interval)
		now, err := r.usage()
		if err != nil {
			return err
		}
		cpu := (now.cpuSeconds - last.cpuSeconds) / (now.effects - last.effects)
		var line []string
		for i, value := range []float64{now.memory / 1e6, now.disk / 1e6, now.goroutines, cpu * 1e6} {
			series[i] = append(series[i], value)
			line = append(line, fmt.Sprintf("%.0f %s", value, names[i]))
		}
		r.progress(strings.Join(line, ", "))
		last = now
	}
	for i, name := range names {
		const third = soakSamples / 3
		middle := meanOf(series[i][third : 2*third])
		end := meanOf(series[i][2*third:])
		if middle == 0 || end > middle*soakGrowth {
			r.blame(fmt.Sprintf("the cluster has gone from %.0f to %.0f %s", middle, end, name))
		}
	}
	return nil
}

func meanOf(values []float64) (mean float64) {
	for _, v := range values {
		mean += v / float64(len(values))
	}
	return mean
}

func (r *shopRun) usage() (u usage, _ error) {
	for _, n := range r.serving {
		page, err := harness.Output(harness.Command(r.ctx, "curl", "--fail", "--silent", "--show-error", "--noproxy", "*", "--cacert", r.clusterFile("ca.pem"),
			"--header", "Authorization: Bearer "+r.rootKey, "https://"+n.at(clientPort)+"/metrics"))
		if err != nil {
			return u, err
		}
		u.memory += sumOfMetric(page, "process_resident_memory_bytes")
		u.goroutines += sumOfMetric(page, "go_goroutines")
		u.cpuSeconds += sumOfMetric(page, "process_cpu_seconds_total")
		u.disk += float64(bytesBelow(n.data))
	}
	err := pgtest.Query(r.shop.Database.URL(), "SELECT count(*)::float8 FROM ledger", &u.effects)
	return u, err
}

// bytesBelow ignores errors, since a running node removes files.
func bytesBelow(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}
