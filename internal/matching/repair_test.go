package matching

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/repair"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var repairSeeds = flag.Uint64("repair-seeds", 10, "how many partitions to damage at random")

func withoutLog(o *Options) { o.Logger = slog.New(slog.DiscardHandler) }

func (f *fixture) repair(queue string, fix bool) (last *v1.RepairReport) {
	f.Helper()
	require.NoError(f, f.RepairQueue(f.ctx, &v1.RepairQueueRequest{Queue: queue, Fix: fix}, func(r *v1.RepairQueueResponse) error {
		last = r.GetReport()
		return nil
	}))
	return last
}

// repairFixture is a partition with five tasks, whose rows a test damages.
type repairFixture struct {
	*fixture
	id      routing.Partition
	meta    rows.Meta
	rows    map[storage.Space][]rows.Change
	changes []rows.Change
}

// newRepairFixture stores a dead and a retrying task, whose bodies are deferred, and a leased and two fresh ones.
func (f *fixture) newRepairFixture(t *testing.T, queue string) *repairFixture {
	f = &fixture{t, f.Engine, f.Queues, t.Context()}
	f.add(queue, spec("dead"), spec("retrying"), spec("leased"))
	held := f.poll(queue, 3, await.Limit, time.Hour)
	f.fail(queue, &v1.FailTasksRequest_Failure{LeaseToken: held[0].LeaseToken, Error: "no", NotRetryable: true})
	f.fail(queue, &v1.FailTasksRequest_Failure{LeaseToken: held[1].LeaseToken, Error: "later", RetryDelay: durationpb.New(time.Hour)})
	f.add(queue, spec("first"), spec("second"))
	return &repairFixture{fixture: f, id: routing.Root("default", queue), rows: map[storage.Space][]rows.Change{}}
}

// hold reads the rows and calls fn, while not even background work can load the partition.
func (p *repairFixture) hold(fn func()) {
	require.NoError(p, p.WhileUnloaded(p.ctx, p.id, func() error { p.readAll(); fn(); return nil }))
}

func (p *repairFixture) readAll() {
	var err error
	p.meta, _, err = p.StoredMeta(p.ctx, p.id)
	require.NoError(p, err)
	for _, space := range rows.PartitionSpaces {
		p.rows[space], err = views.Rows(p.ctx, p.Router, p.BucketOf(p.id), router.CallMR, func(v *storage.View) (all []rows.Change, err error) {
			err = v.Scan(space, p.key(""), rows.UIDEnd(p.meta.UID), false, func(key, value []byte) bool {
				all = append(all, rows.Change{Space: space, Key: bytes.Clone(key), Value: bytes.Clone(value)})
				return true
			})
			return all, err
		})
		require.NoError(p, err)
	}
}

func (p *repairFixture) key(rest string) []byte { return append(rows.UIDEnd(p.meta.UID-1), rest...) }

func (p *repairFixture) put(space storage.Space, key, value []byte) {
	p.changes = append(p.changes, rows.Change{Space: space, Key: key, Value: value})
}

// damage writes the changes and the meta row.
func (p *repairFixture) damage() {
	var b rows.Batch
	b.Begin(p.id.Hash(), p.meta.UID, p.meta.RangeID, p.id.Key())
	for _, c := range p.changes {
		b.Change(c)
	}
	p.meta.Batch++
	b.Seal(&p.meta)
	_, err := p.Router.Call(p.ctx, p.BucketOf(p.id), router.CallRW, fence.Write, b.Args)
	require.NoError(p, err)
}

// requireHealthy uses every task that is not leased, and returns the dead ones and the number of all.
func (p *repairFixture) requireHealthy() (dead []*v1.Task, tasks int64) {
	queue := p.id.Queue
	report := p.repair(queue, false)
	require.Empty(p, report.Findings)
	m, _, err := p.StoredMeta(p.ctx, p.id)
	require.NoError(p, err)
	list, err := p.ListDeadTasks(p.ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: queue, PageSize: 100})
	require.NoError(p, err)
	require.Len(p, list.Tasks, int(m.Counts.Dead))
	_, err = p.RedriveDeadTasks(p.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: queue, All: true})
	require.NoError(p, err)
	p.add(queue, spec("new"))
	for range m.Counts.Fresh + m.Counts.Dead + 1 {
		got := p.poll(queue, 1, await.Limit, time.Hour)
		require.Len(p, got, 1)
		require.Equal(p, v1.TaskState_TASK_STATE_LEASED, p.get(queue, got[0].Id).State)
		require.Equal(p, []string{""}, p.complete(queue, got...))
	}
	_, err = p.PurgeQueue(p.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(p, err)
	return list.Tasks, m.Counts.Tasks()
}

func TestRepair_findsAndFixesEachKindOfDamage(t *testing.T) {
	junk := []byte("junk")
	set := func(space storage.Space, i int, value []byte) func(*repairFixture) {
		return func(p *repairFixture) { p.put(space, p.rows[space][i].Key, value) }
	}
	stray := func(space storage.Space, key string) func(*repairFixture) {
		return func(p *repairFixture) { p.put(space, p.key(key), junk) }
	}
	// twin copies a row to a key that differs in one byte.
	twin := func(space storage.Space, i, at int) func(*repairFixture) {
		return func(p *repairFixture) {
			row := p.rows[space][i]
			row.Key[at] += 8
			p.put(space, row.Key, row.Value)
		}
	}
	f := newFixture(t, newStore(t, ""), withoutLog)
	for i, test := range []struct {
		name    string
		damage  func(*repairFixture)
		problem string
		tasks   int64
		aside   string // the payload of the task that is set aside; "*" for any
	}{
		{"unreadable fresh body", set(rows.SpaceBacklog, 1, junk), "task cannot be read", 5, "junk"},
		{"unreadable leased body", set(rows.SpaceBacklog, 0, junk), "task cannot be read", 5, "junk"},
		{"unreadable deferred body", set(rows.SpaceDeferred, 1, junk), "task cannot be read", 5, "junk"},
		{"lost fresh body", set(rows.SpaceBacklog, 1, nil), "the rest are lost", 4, ""},
		{"lost leased body", set(rows.SpaceBacklog, 0, nil), "leads to no task", 5, "*"},
		{"lost scheduled body", set(rows.SpaceDeferred, 1, nil), "leads to no task", 5, "*"},
		{"lost dead body", set(rows.SpaceDeferred, 0, nil), "leads to no task", 5, ""},
		{"body with an invalid key", stray(rows.SpaceBacklog, "\x03"), "task cannot be read", 6, "junk"},
		{"shared sequence number", twin(rows.SpaceBacklog, 0, 12), "number of another task", 6, "leased"},
		{"shared id", twin(rows.SpaceBacklog, 1, 24), "also has the id", 6, "first"},
		{"unreadable lease", set(rows.SpaceLeases, 0, junk), "state is missing or damaged", 5, "leased"},
		{"unreadable death", set(rows.SpaceDead, 0, junk), "state is missing or damaged", 5, ""},
		{"unreadable timer", set(rows.SpaceTimers, 0, junk), "state is missing or damaged", 5, "retrying"},
		{"lost timer", set(rows.SpaceTimers, 0, nil), "state is missing or damaged", 5, "retrying"},
		{"scheduled twice", twin(rows.SpaceTimers, 0, 15), "another time", 5, ""},
		{"unreadable when", set(rows.SpaceWhen, 0, junk), "index of timers", 5, ""},
		{"leased and dead", func(p *repairFixture) {
			p.put(rows.SpaceDead, p.rows[rows.SpaceLeases][0].Key, p.rows[rows.SpaceDead][0].Value)
		}, "2 states", 5, ""},
		{"unreadable id", set(rows.SpaceIDs, 3, junk), "by its id", 5, ""},
		{"id of another task", twin(rows.SpaceIDs, 3, 23), "leads to task", 5, ""},
		{"ended", stray(rows.SpaceEnded, "0123456789abcdef"), "row cannot be read", 5, ""},
		{"unreadable attempt", set(rows.SpaceAttempts, 0, junk), "row cannot be read", 5, ""},
		{"attempt without a task", twin(rows.SpaceAttempts, 0, 15), "no attempt of a task", 5, ""},
		{"expiry", stray(rows.SpaceExpiry, "x"), "row cannot be read", 5, ""},
		{"outbox", stray(rows.SpaceOutbox, "x"), "row cannot be read", 5, ""},
		{"receipts", stray(rows.SpaceReceipts, "x"), "row cannot be read", 5, ""},
		{"alarms", stray(rows.SpaceAlarms, "x"), "row cannot be read", 5, ""},
		{"waits", stray(rows.SpaceWaits, "x"), "row cannot be read", 5, ""},
		{"watches", stray(rows.SpaceWatches, "x"), "row cannot be read", 5, ""},
		{"outcomes", stray(rows.SpaceOutcomes, "x"), "row cannot be read", 5, ""},
		{"pass", stray(rows.SpacePasses, "\x03k"), "row cannot be read", 5, ""},
		{"spec of a schedule", stray(rows.SpaceSchedules, "s"), "schedule cannot be read", 5, ""},
		{"state without a schedule", stray(rows.SpaceFires, "s"), "belongs to no schedule", 5, ""},
		{"schedule without a state", func(p *repairFixture) { p.put(rows.SpaceSchedules, p.key("s"), []byte("\x01spec")) }, "state of the schedule", 5, ""},
		{"clock", stray(rows.SpaceClock, ""), "row cannot be read", 5, ""},
		{"allowance", stray(rows.SpaceClock, "\x02"), "row cannot be read", 5, ""},
		{"counts", func(p *repairFixture) { p.meta.Count(rows.DefaultPriority, -2) }, "counts 0 fresh", 5, ""},
		{"bytes", func(p *repairFixture) { p.meta.Bytes = 1 }, "counts 1 bytes", 5, ""},
		{"next sequence number", func(p *repairFixture) { p.meta.NextSeq = 3 }, "next sequence number", 5, ""},
		{"low mark", func(p *repairFixture) { p.meta.Priorities[rows.DefaultPriority].Low = 1 << 40 }, "hides tasks", 5, ""},
		{"unreadable meta", func(p *repairFixture) { p.put(rows.SpaceMeta, []byte(p.id.Key()), p.meta.Append(nil)[:27]) }, "row cannot be read", 5, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := f.newRepairFixture(t, fmt.Sprint("q", i))
			p.hold(func() {
				test.damage(p)
				p.damage()
				check, fix := repair.InStore(p.ctx, p.Router, p.id, p.Now(), p.Engine.Log), repair.InStore(p.ctx, p.Router, p.id, p.Now(), p.Engine.Log)
				check.Write = nil // a check must not write
				require.NoError(t, check.Check())
				require.NotEmpty(t, check.Report.Findings)
				require.Contains(t, check.Report.Findings[0].Problem, test.problem)
				fix.PageRows = 2
				require.NoError(t, fix.Fix())
				require.Equal(t, check.Report.Findings[0].Remedy, fix.Report.Findings[0].Remedy)
			})
			dead, tasks := p.requireHealthy()
			require.Equal(t, test.tasks, tasks)
			require.Len(t, dead, 1+min(len(test.aside), 1))
			if len(test.aside) > 1 {
				require.Equal(t, test.aside, string(dead[1].Payload))
			}
		})
	}
}

func TestRepair_canBeRepeatedAfterAnotherOwnerInterruptedIt(t *testing.T) {
	f := newFixture(t, newStore(t, ""), withoutLog)
	for seed := range *repairSeeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := f.newRepairFixture(t, fmt.Sprint("q", seed))
		p.hold(func() {
			for _, space := range rows.PartitionSpaces {
				for _, row := range p.rows[space] {
					switch rng.IntN(8) {
					case 0:
						p.put(space, row.Key, row.Value[:rng.IntN(len(row.Value))])
					case 1:
						p.put(space, row.Key, nil)
						p.put(space, append(row.Key, 1), row.Value)
					case 2:
						p.put(rows.PartitionSpaces[rng.IntN(len(rows.PartitionSpaces))], row.Key, row.Value)
					}
				}
			}
			p.damage()
			job := repair.InStore(p.ctx, p.Router, p.id, p.Now(), p.Engine.Log)
			write, left := job.Write, rng.IntN(6)
			job.PageRows, job.Write = 1+rng.IntN(5), func(args []byte) error {
				if left--; left < 0 {
					_, err := fence.Take(p.ctx, p.Router, p.id)
					require.NoError(t, err)
				}
				return write(args)
			}
			err := job.Fix()
			require.Equal(t, left < 0, reason.Of(err) == reason.PartitionMoved, "seed %d: %v", seed, err)
			require.NoError(t, repair.InStore(p.ctx, p.Router, p.id, p.Now(), p.Engine.Log).Fix())
		})
		_, tasks := p.requireHealthy()
		require.GreaterOrEqual(t, tasks, int64(5), "seed %d", seed)
	}
}

func TestRepair_putsAPartitionBackInServiceOnItsOwner(t *testing.T) {
	_, nodes := newCluster(t, 2, func(routing.Partition) int { return 0 }, withoutLog)
	p, other := nodes[0].newRepairFixture(t, "q"), nodes[1]
	p.hold(func() {
		p.put(rows.SpaceExpiry, p.key("x"), []byte("its key is too short"))
		p.damage()
	})
	await.True(t, "it is out of service", func() bool {
		_, err := other.PollTasks(p.ctx, pollRequest("q", 1, 0))
		require.ErrorContains(t, err, "switchyard queue repair q")
		return p.Suspended(p.id) != nil
	})
	report := other.repair("q", false)
	require.True(t, report.OutOfService)
	require.Contains(t, report.Failure, "panicked")
	require.True(t, other.repair("q", true).Fixed)
	p.requireHealthy()
}

func TestRepair_saysWhenAPartitionIsBeyondRepair(t *testing.T) {
	p := newFixture(t, newStore(t, ""), withoutLog).newRepairFixture(t, "q")
	p.hold(func() {
		p.put(rows.SpaceMeta, []byte(p.id.Key()), []byte{rows.MetaVersion})
		p.damage()
	})
	_, err := p.PollTasks(p.ctx, pollRequest("q", 1, 0))
	require.ErrorContains(t, err, "switchyard queue repair")
	report := p.repair("q", true)
	require.False(t, report.Fixed)
	require.Contains(t, report.Findings[0].Remedy, "none")
}

func TestRepair_doesNotHarmAHealthyPartitionUnderTraffic(t *testing.T) {
	f := newFixture(t, newStore(t, ""), withoutLog)
	f.add("q", spec("held"))
	held := f.poll("q", 1, await.Limit, time.Hour)
	for range 10 {
		var repairs errgroup.Group
		repairs.Go(func() error {
			for _, fix := range []bool{false, true} {
				resp, err := f.RepairPartition(f.ctx, &v1.RepairPartitionRequest{Namespace: "default", Queue: "q", Fix: fix})
				if err != nil || resp.Report.FindingCount > 0 {
					return fmt.Errorf("report %v: %w", resp, err)
				}
			}
			return nil
		})
		for range 5 {
			id := f.add("q", spec("x"))[0].Id
			var got []*v1.LeasedTask
			await.True(t, "it is delivered", func() bool { got = f.poll("q", 5, await.Limit, time.Hour); return len(got) > 0 })
			require.Equal(t, id, got[0].Id)
			require.Equal(t, []string{""}, f.complete("q", got...))
		}
		require.NoError(t, repairs.Wait())
	}
	require.Equal(t, []string{""}, f.complete("q", held...), "a lease outlasts repairs")
}
