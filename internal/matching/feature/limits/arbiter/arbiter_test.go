package arbiter

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// asker is a partition that always has tasks, and uses its permits at any moment that it may.
type asker struct {
	ask     v1.AskLimitRequest
	permits []float64
	until   int64
}

type spent struct {
	at   int64
	cost float64
}

func TestArbiter_exceedsNoWindowWhateverIsLostOrLate(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		per := []time.Duration{time.Second, 10 * time.Second, time.Minute}[seed%3]
		const amount = 1000
		limit := &v1.Limit{UpdatedAt: timestamppb.New(time.Unix(1, 0)), Config: &v1.LimitConfig{
			Rates: []*v1.LimitRate{{Name: "tokens", Amount: amount, Per: durationpb.New(per)}},
		}}
		now := int64(time.Hour)
		row := &v1.StoredLimit{Limit: limit, At: now}
		a := Load(now, now, row)
		askers := make([]asker, 4)
		var late []*v1.AskLimitRequest
		var all []spent
		deliver := func(q *v1.AskLimitRequest) *v1.AskLimitResponse {
			answer, store := a.Ask(now, q)
			if store {
				row = a.Stored(now, now)
				row.Limit = limit
			}
			return answer
		}
		for end := now + int64(8*per); now < end; now += rng.Int64N(int64(per / 200)) {
			n := rng.IntN(len(askers))
			p := &askers[n]
			switch chance := rng.IntN(300); {
			case chance == 0:
				a = Load(now, now+rng.Int64N(clockError), row)
			case chance == 1:
				*p = asker{ask: v1.AskLimitRequest{RangeId: p.ask.RangeId + 1}}
			case chance < 8 && len(late) > 0:
				deliver(late[rng.IntN(len(late))])
			case len(p.permits) > 0 && now < p.until && chance < 250:
				all = append(all, spent{now, p.permits[len(p.permits)-1]})
				p.permits = p.permits[:len(p.permits)-1]
			default:
				for i := range p.permits {
					p.ask.Unused = append(p.ask.Unused, int32(i))
				}
				p.permits = nil
				p.ask.Serial++
				q := &v1.AskLimitRequest{
					Asker: &v1.LimitAsker{Partition: int32(n)}, Uid: 1, RangeId: p.ask.RangeId, Serial: p.ask.Serial, Answered: p.ask.Answered,
					Unused: slices.Clone(p.ask.Unused), Version: VersionOf(limit), Room: 3,
				}
				for range 3 {
					cost := []float64{1, 5, 20, 150}[rng.IntN(4)]
					q.Wants = append(q.Wants, &v1.LimitWant{Flow: &v1.LimitFlow{Priority: 3, FairnessKey: []byte{byte(n)}, Weight: 1}, ReadyAt: 1, Tasks: 1, Costs: []float64{cost}})
				}
				late = append(late[max(len(late)-20, 0):], q)
				if rng.IntN(20) == 0 {
					continue // The question is lost.
				}
				answer := deliver(q)
				if rng.IntN(20) == 0 {
					continue // The answer is.
				}
				p.ask.Answered, p.ask.Unused, p.until = q.Serial, nil, now+int64(allowance.LoanTime)
				for _, g := range answer.GetGrants() {
					p.permits = append(p.permits, q.Wants[g.GetWant()].Costs[0])
				}
			}
		}
		first, sum, whole := 0, 0.0, 0.0
		for _, s := range all {
			for sum += s.cost; s.at-all[first].at >= int64(per); first++ {
				sum -= all[first].cost
			}
			require.LessOrEqual(t, sum, float64(amount), "seed %d", seed)
			whole += s.cost
		}
		require.Greater(t, whole, 3.0*amount, "seed %d", seed)
	}
}

func TestLoad_keepsTheHoldAndTheRunningTasks(t *testing.T) {
	const second = int64(time.Second)
	limit := &v1.Limit{Config: &v1.LimitConfig{Concurrency: new(int32(2))}}
	ask := func(a *Arbiter, now int64, partition int32, serial uint64) int {
		want := &v1.LimitWant{Tasks: 1}
		answer, _ := a.Ask(now, &v1.AskLimitRequest{Asker: &v1.LimitAsker{Partition: partition}, Serial: serial, Version: VersionOf(limit), Room: 3, Wants: []*v1.LimitWant{want, want, want}})
		return len(answer.GetGrants())
	}
	a := Load(second, second, &v1.StoredLimit{Limit: limit})
	require.Equal(t, 2, ask(a, second, 0, 1))
	a.Hold(second, time.Minute)
	row := a.Stored(second, second)
	row.Limit = limit

	a = Load(500*second, 2*second, row)
	require.Equal(t, []Asker{{}}, a.Silent(520*second))
	a.Counted(520*second, Asker{}, 1)
	require.Zero(t, ask(a, 550*second, 1, 1))
	require.Equal(t, 1, ask(a, 562*second, 1, 2))
}

func TestArbiter_aLargeBatchDoesNotDivideASmallTenantsTasks(t *testing.T) {
	limit := &v1.Limit{Config: &v1.LimitConfig{Rates: []*v1.LimitRate{{Name: "tokens", Amount: 600_000, Per: durationpb.New(time.Minute)}}}}
	now := int64(time.Hour)
	a := Load(now, now, &v1.StoredLimit{Limit: limit, At: now})
	now += int64(time.Minute)
	var serials [5]uint64
	granted := func(partition int32, tenant string, tasks int) bool {
		flow := &v1.LimitFlow{Priority: 3, FairnessKey: []byte(tenant), Weight: 1}
		want := &v1.LimitWant{Flow: flow, ReadyAt: 1, Tasks: int32(tasks), Costs: slices.Repeat([]float64{400}, tasks)}
		serials[partition]++
		answer, _ := a.Ask(now, &v1.AskLimitRequest{
			Asker: &v1.LimitAsker{Partition: partition}, Serial: serials[partition], Answered: serials[partition] - 1,
			Version: VersionOf(limit), Room: 1, Wants: []*v1.LimitWant{want},
		})
		return len(answer.GetGrants()) > 0
	}

	require.True(t, granted(4, "upload", 1))
	require.False(t, granted(4, "upload", 64), "the limit has to save up for it")
	for partition := range int32(4) {
		require.True(t, granted(partition, "small", 5), "partition %d", partition)
	}
}

func TestArbiter_keepsTheReserveFromABacklogOfSmallTasks(t *testing.T) {
	limit := &v1.Limit{Config: &v1.LimitConfig{Rates: []*v1.LimitRate{{Name: "tokens", Amount: 600_000, Per: durationpb.New(time.Minute)}}}}
	now := int64(time.Hour)
	a := Load(now, now, &v1.StoredLimit{Limit: limit, At: now})
	now += int64(time.Minute)
	a.meters[0].count(now, 3, 586_500)
	grants := func(partition int32, tenant string, tasks int) int {
		want := &v1.LimitWant{Flow: &v1.LimitFlow{Priority: 3, FairnessKey: []byte(tenant), Weight: 1}, ReadyAt: 1, Tasks: 1, Costs: []float64{1000}}
		answer, _ := a.Ask(now, &v1.AskLimitRequest{
			Asker: &v1.LimitAsker{Partition: partition}, Serial: 1, Version: VersionOf(limit), Room: 20, Wants: slices.Repeat([]*v1.LimitWant{want}, tasks),
		})
		return len(answer.GetGrants())
	}

	require.Equal(t, 3, grants(0, "upload", 20))
	require.Equal(t, 2, grants(1, "small", 2))
}
