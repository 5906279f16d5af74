package model

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

var (
	seedFlag     = flag.Uint64("model.seed", 1, "seed of the first program; the next one has the next")
	programsFlag = flag.Int("model.programs", 0, "number of programs; 0: as many as there is time for, or a few in TestFeatures")
	shrinkFlag   = flag.Int("model.shrink", 300, "how often a failing program is run to make it smaller")
	timeFlag     = flag.Duration("model.time", 5*time.Second, "time for each size of cluster")
)

func TestPrograms_on_one_node_and_on_three(t *testing.T) { testPrograms(t, inMemory) }

func TestPrograms_onPostgreSQL(t *testing.T) { testPrograms(t, onPostgres(t)) }

func testPrograms(t *testing.T, open opener) {
	if testing.Short() {
		*timeFlag = time.Second
	}
	// The clock in a bubble does not show how long the test takes.
	half, whole := make(chan struct{}), make(chan struct{})
	defer time.AfterFunc(*timeFlag, func() { close(half) }).Stop()
	defer time.AfterFunc(2**timeFlag, func() { close(whole) }).Stop()
	inBubble(t, func(t *testing.T) {
		test(t, open, 1, half)
		test(t, open, 3, whole)
	})
}

// inBubble runs a test in virtual time. The server keeps timers and channels in pools, and these cannot pass from one
// bubble to the next. Two collections empty a sync.Pool.
func inBubble(t *testing.T, test func(*testing.T)) {
	runtime.GC()
	runtime.GC()
	bubble.Test(t, test)
}

// perCluster is how many programs run on one cluster.
const perCluster = 20

// test runs programs until elapsed is closed.
func test(t *testing.T, open opener, nodes int, elapsed <-chan struct{}) {
	over := func() bool {
		select {
		case <-elapsed:
			return true
		default:
			return false
		}
	}
	pairs, alone := map[string]int{}, map[string]bool{}
	count := 0
	for seed := *seedFlag; !over() && !t.Failed() && (*programsFlag == 0 || count < *programsFlag); {
		// On every other cluster, partitions soon leave memory, and queues really shrink.
		idle := 5 * time.Minute
		if seed/perCluster%2 == 1 {
			idle = time.Second
		}
		c, err := newCluster(open, nodes, idle)
		if err != nil {
			t.Fatal(err)
		}
		for range perCluster {
			ops := program(seed, operations, 10)
			r, err := carryOut(c, seed, ops)
			if err != nil {
				ops = shrink(ops, func(less []operation) bool {
					smaller, fault := carryOut(c, seed, less)
					if fault != nil {
						r, err = smaller, fault
					}
					return fault != nil
				})
				t.Errorf("seed %d: %v\n%d operations:\n%s", seed, err, len(ops), strings.Join(r.log, "\n"))
				break
			}
			for _, met := range r.met {
				names := slices.Sorted(maps.Keys(met))
				for i, a := range names {
					alone[a] = true
					for _, b := range names[i+1:] {
						pairs[a+" and "+b]++
					}
				}
			}
			count++
			if seed++; over() || count == *programsFlag {
				break
			}
		}
		if err := c.close(); err != nil {
			t.Error(err)
		}
	}
	n := len(alone)
	t.Logf("%d nodes: %d programs; %d of %d pairs of %d features met in the life of one task", nodes, count, len(pairs), n*(n-1)/2, n)
	if testing.Verbose() {
		names := slices.Sorted(maps.Keys(alone))
		for i, a := range names {
			for _, b := range names[i+1:] {
				if pairs[a+" and "+b] == 0 {
					t.Logf("never met: %s and %s", a, b)
				}
			}
		}
	}
}

var runs int

func carryOut(c *cluster, seed uint64, ops []operation) (*run, error) {
	runs++
	r := &run{c: c, name: fmt.Sprintf("q%d-%d", seed, runs), q: newQueue(c.idle < time.Minute), begin: time.Now()}
	return r, r.do(ops)
}

// shrink leaves out the operations that a failing program does not need.
func shrink(ops []operation, fails func([]operation) bool) []operation {
	tries := 0
	for size := max(len(ops)/2, 1); size > 0; size /= 2 {
		for i := 0; i < len(ops) && tries < *shrinkFlag; tries++ {
			less := slices.Concat(ops[:i], ops[min(i+size, len(ops)):])
			if fails(less) {
				ops = less
			} else {
				i += size
			}
		}
	}
	return ops
}
