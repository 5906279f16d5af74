package repair_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/repair"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var repairSeeds = flag.Uint64("repair-seeds", 10, "how many partitions to damage at random")

// newRepairFixture stores a dead and a retrying task, whose bodies are deferred, and a leased and two fresh ones.
func newRepairFixture(f *matchingtest.Fixture, t *testing.T, queue string) *matchingtest.RepairFixture {
	f = &matchingtest.Fixture{TB: t, Engine: f.Engine, Queues: f.Queues, Ctx: t.Context()}
	f.Add(queue, matchingtest.Spec("dead"), matchingtest.Spec("retrying"), matchingtest.Spec("leased"))
	held := f.Poll(queue, 3, await.Limit, time.Hour)
	f.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: held[0].LeaseToken, Error: "no", NotRetryable: true})
	f.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: held[1].LeaseToken, Error: "later", RetryDelay: durationpb.New(time.Hour)})
	f.Add(queue, matchingtest.Spec("first"), matchingtest.Spec("second"))
	return &matchingtest.RepairFixture{Fixture: f, ID: routing.Root("default", queue), Rows: map[storage.Space][]rows.Change{}}
}

// requireHealthy uses every task that is not leased, and returns the dead ones and the number of all.
func requireHealthy(p *matchingtest.RepairFixture) (dead []*v1.Task, tasks int64) {
	queue := p.ID.Queue
	report := p.Repair(queue, false)
	require.Empty(p, report.Findings)
	m, _, err := p.StoredMeta(p.Ctx, p.ID)
	require.NoError(p, err)
	list, err := p.ListDeadTasks(p.Ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: queue, PageSize: 100})
	require.NoError(p, err)
	require.Len(p, list.Tasks, int(m.Counts.Dead))
	_, err = p.RedriveDeadTasks(p.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: queue, All: true})
	require.NoError(p, err)
	p.Add(queue, matchingtest.Spec("new"))
	for range m.Counts.Fresh + m.Counts.Dead + 1 {
		got := p.Poll(queue, 1, await.Limit, time.Hour)
		require.Len(p, got, 1)
		require.Equal(p, v1.TaskState_TASK_STATE_LEASED, p.Get(queue, got[0].Id).State)
		require.Equal(p, []string{""}, p.Complete(queue, got...))
	}
	_, err = p.PurgeQueue(p.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(p, err)
	return list.Tasks, m.Counts.Tasks()
}

func TestRepair_findsAndFixesEachKindOfDamage(t *testing.T) {
	junk := []byte("junk")
	set := func(space storage.Space, i int, value []byte) func(*matchingtest.RepairFixture) {
		return func(p *matchingtest.RepairFixture) { p.Put(space, p.Rows[space][i].Key, value) }
	}
	stray := func(space storage.Space, key string) func(*matchingtest.RepairFixture) {
		return func(p *matchingtest.RepairFixture) { p.Put(space, p.Key(key), junk) }
	}
	// twin copies a row to a key that differs in one byte.
	twin := func(space storage.Space, i, at int) func(*matchingtest.RepairFixture) {
		return func(p *matchingtest.RepairFixture) {
			row := p.Rows[space][i]
			row.Key[at] += 8
			p.Put(space, row.Key, row.Value)
		}
	}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog)
	for i, test := range []struct {
		name    string
		damage  func(*matchingtest.RepairFixture)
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
		{"leased and dead", func(p *matchingtest.RepairFixture) {
			p.Put(rows.SpaceDead, p.Rows[rows.SpaceLeases][0].Key, p.Rows[rows.SpaceDead][0].Value)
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
		{"schedule without a state", func(p *matchingtest.RepairFixture) { p.Put(rows.SpaceSchedules, p.Key("s"), []byte("\x01spec")) }, "state of the schedule", 5, ""},
		{"clock", stray(rows.SpaceClock, ""), "row cannot be read", 5, ""},
		{"allowance", stray(rows.SpaceClock, "\x02"), "row cannot be read", 5, ""},
		{"counts", func(p *matchingtest.RepairFixture) { p.Meta.Count(rows.DefaultPriority, -2) }, "counts 0 fresh", 5, ""},
		{"bytes", func(p *matchingtest.RepairFixture) { p.Meta.Bytes = 1 }, "counts 1 bytes", 5, ""},
		{"next sequence number", func(p *matchingtest.RepairFixture) { p.Meta.NextSeq = 3 }, "next sequence number", 5, ""},
		{"low mark", func(p *matchingtest.RepairFixture) { p.Meta.Priorities[rows.DefaultPriority].Low = 1 << 40 }, "hides tasks", 5, ""},
		{"unreadable meta", func(p *matchingtest.RepairFixture) {
			p.Put(rows.SpaceMeta, []byte(p.ID.Key()), p.Meta.Append(nil)[:27])
		}, "row cannot be read", 5, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newRepairFixture(f, t, fmt.Sprint("q", i))
			p.Hold(func() {
				test.damage(p)
				p.Damage()
				check, fix := repair.InStore(p.Ctx, p.Router, p.ID, p.Now(), p.Engine.Log), repair.InStore(p.Ctx, p.Router, p.ID, p.Now(), p.Engine.Log)
				check.Write = nil // a check must not write
				require.NoError(t, check.Check())
				require.NotEmpty(t, check.Report.Findings)
				require.Contains(t, check.Report.Findings[0].Problem, test.problem)
				fix.PageRows = 2
				require.NoError(t, fix.Fix())
				require.Equal(t, check.Report.Findings[0].Remedy, fix.Report.Findings[0].Remedy)
			})
			dead, tasks := requireHealthy(p)
			require.Equal(t, test.tasks, tasks)
			require.Len(t, dead, 1+min(len(test.aside), 1))
			if len(test.aside) > 1 {
				require.Equal(t, test.aside, string(dead[1].Payload))
			}
		})
	}
}

func TestRepair_canBeRepeatedAfterAnotherOwnerInterruptedIt(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog)
	for seed := range *repairSeeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := newRepairFixture(f, t, fmt.Sprint("q", seed))
		p.Hold(func() {
			for _, space := range rows.PartitionSpaces {
				for _, row := range p.Rows[space] {
					switch rng.IntN(8) {
					case 0:
						p.Put(space, row.Key, row.Value[:rng.IntN(len(row.Value))])
					case 1:
						p.Put(space, row.Key, nil)
						p.Put(space, append(row.Key, 1), row.Value)
					case 2:
						p.Put(rows.PartitionSpaces[rng.IntN(len(rows.PartitionSpaces))], row.Key, row.Value)
					}
				}
			}
			p.Damage()
			job := repair.InStore(p.Ctx, p.Router, p.ID, p.Now(), p.Engine.Log)
			write, left := job.Write, rng.IntN(6)
			job.PageRows, job.Write = 1+rng.IntN(5), func(args []byte) error {
				if left--; left < 0 {
					_, err := fence.Take(p.Ctx, p.Router, p.ID)
					require.NoError(t, err)
				}
				return write(args)
			}
			err := job.Fix()
			require.Equal(t, left < 0, reason.Of(err) == reason.PartitionMoved, "seed %d: %v", seed, err)
			require.NoError(t, repair.InStore(p.Ctx, p.Router, p.ID, p.Now(), p.Engine.Log).Fix())
		})
		_, tasks := requireHealthy(p)
		require.GreaterOrEqual(t, tasks, int64(5), "seed %d", seed)
	}
}

func TestRepair_putsAPartitionBackInServiceOnItsOwner(t *testing.T) {
	_, nodes := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, matchingtest.WithoutLog)
	p, other := newRepairFixture(nodes[0], t, "q"), nodes[1]
	p.Hold(func() {
		p.Put(rows.SpaceExpiry, p.Key("x"), []byte("its key is too short"))
		p.Damage()
	})
	await.True(t, "it is out of service", func() bool {
		_, err := other.PollTasks(p.Ctx, matchingtest.PollRequest("q", 1, 0))
		require.ErrorContains(t, err, "switchyard queue repair q")
		return p.Suspended(p.ID) != nil
	})
	report := other.Repair("q", false)
	require.True(t, report.OutOfService)
	require.Contains(t, report.Failure, "panicked")
	require.True(t, other.Repair("q", true).Fixed)
	requireHealthy(p)
}

func TestRepair_saysWhenAPartitionIsBeyondRepair(t *testing.T) {
	p := newRepairFixture(matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog), t, "q")
	p.Hold(func() {
		p.Put(rows.SpaceMeta, []byte(p.ID.Key()), []byte{rows.MetaVersion})
		p.Damage()
	})
	_, err := p.PollTasks(p.Ctx, matchingtest.PollRequest("q", 1, 0))
	require.ErrorContains(t, err, "switchyard queue repair")
	report := p.Repair("q", true)
	require.False(t, report.Fixed)
	require.Contains(t, report.Findings[0].Remedy, "none")
}

func TestRepair_doesNotHarmAHealthyPartitionUnderTraffic(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog)
	f.Add("q", matchingtest.Spec("held"))
	held := f.Poll("q", 1, await.Limit, time.Hour)
	for range 10 {
		var repairs errgroup.Group
		repairs.Go(func() error {
			for _, fix := range []bool{false, true} {
				resp, err := f.RepairPartition(f.Ctx, &v1.RepairPartitionRequest{Namespace: "default", Queue: "q", Fix: fix})
				if err != nil || resp.Report.FindingCount > 0 {
					return fmt.Errorf("report %v: %w", resp, err)
				}
			}
			return nil
		})
		for range 5 {
			id := f.Add("q", matchingtest.Spec("x"))[0].Id
			var got []*v1.LeasedTask
			await.True(t, "it is delivered", func() bool { got = f.Poll("q", 5, await.Limit, time.Hour); return len(got) > 0 })
			require.Equal(t, id, got[0].Id)
			require.Equal(t, []string{""}, f.Complete("q", got...))
		}
		require.NoError(t, repairs.Wait())
	}
	require.Equal(t, []string{""}, f.Complete("q", held...), "a lease outlasts repairs")
}
