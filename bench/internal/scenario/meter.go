package scenario

import (
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// Instruments watch a server from outside.
type Instruments struct {
	// Syncs counts its syncs. It is nil unless the server is supervised.
	Syncs func() int64
	// Dir is on its disk.
	Dir     string
	Network *system.Network
	// Begin is called when the warm-up is over, with the time that the measurement should take. It may be called again.
	// The phase is empty in a row that measures one thing.
	Begin func(phase string, length time.Duration)
}

// meter starts to measure. What it returns records the rate and the cost of so many tasks.
func (r *run) meter() func(tasks int64) error {
	r.Begin(r.phase, r.o.Duration)
	sent, sentErr := r.Network.Bytes()
	written := system.DiskBytes(r.Dir)
	nodes := r.server.Usage().NodeCPU()
	client := system.OwnUsage().CPU()
	var syncs int64
	if r.Syncs != nil {
		syncs = r.Syncs()
	}
	start := time.Now()
	return func(tasks int64) error {
		if tasks == 0 {
			return errors.New("no task got through in the time")
		}
		n := float64(tasks)
		r.Figures[Size], r.Figures[Rate] = n, n/time.Since(start).Seconds()
		r.Figures[ClientCPU] = micros(system.OwnUsage().CPU()-client) / n
		if r.Syncs == nil {
			r.recordNodes(nodes, n)
		} else { // the server's CPU time would include the supervisor's
			r.Figures[TasksPerSync] = n / float64(max(r.Syncs()-syncs, 1))
		}
		if written > 0 {
			r.Figures[DiskBytes] = float64(system.DiskBytes(r.Dir)-written) / n
		}
		now, err := r.Network.Bytes()
		if now > sent {
			r.Figures[NetworkBytes] = float64(now-sent) / n
		}
		return errors.Join(sentErr, err)
	}
}

func (r *run) recordNodes(before []time.Duration, tasks float64) {
	var sum, most float64
	for i, now := range r.server.Usage().NodeCPU() {
		cpu := micros(now-before[i]) / tasks
		sum += cpu
		most = max(most, cpu)
		if len(before) > 1 {
			r.Figures[ServerCPU.In(fmt.Sprint("n", i+1))] = cpu
		}
	}
	r.Figures[ServerCPU], r.Figures[BusiestCPU] = sum, most
}

// watchIdle records the share of a core that the server uses while nobody calls it.
func (r *run) watchIdle(length time.Duration) {
	r.Begin(r.phase, length)
	before := r.server.Usage().NodeCPU()
	start := time.Now()
	time.Sleep(length)
	after := r.server.Usage().NodeCPU()
	elapsed := time.Since(start)
	for i := range after {
		cores := (after[i] - before[i]).Seconds() / elapsed.Seconds()
		r.Figures[Cores] += cores
		r.Figures[BusiestCores] = max(r.Figures[BusiestCores], cores)
	}
	r.Figures[IdleCPU] = 100 * r.Figures[Cores]
}
