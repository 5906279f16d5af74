package explain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplain_namesFirstWhatSetsThePaceOfALine(t *testing.T) {
	for name, c := range map[string]struct {
		config *v1.QueueConfig
		want   v1.WaitCause
	}{
		"a group":                       {&v1.QueueConfig{Ordered: true, RateLimit: new(2.0)}, v1.WaitCause_WAIT_CAUSE_RATE_LIMIT},
		"a group with a fairness key":   {&v1.QueueConfig{Ordered: true, KeyRateLimit: new(2.0)}, v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT},
		"a key":                         {&v1.QueueConfig{KeyConcurrency: new(int32(1)), RateLimit: new(2.0)}, v1.WaitCause_WAIT_CAUSE_RATE_LIMIT},
		"a key with a fairness key":     {&v1.QueueConfig{KeyConcurrency: new(int32(1)), KeyRateLimit: new(2.0)}, v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT},
		"a group that is below a limit": {&v1.QueueConfig{Ordered: true, RateLimit: new(100.0)}, v1.WaitCause_WAIT_CAUSE_GROUP},
		"a group with a limit of 0":     {&v1.QueueConfig{Ordered: true, Concurrency: new(int32(0))}, v1.WaitCause_WAIT_CAUSE_CONCURRENCY},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, c.config, func(f *matchingtest.Fixture) {
				specs := f.AddSpecs(200, func(_ int, s *v1.TaskSpec) { s.Key, s.FairnessKey = "g", "t" })
				defer f.Handle(3, 50*time.Millisecond, func(task *v1.LeasedTask) { f.Complete("q", task) })()
				time.Sleep(4220 * time.Millisecond)
				e := f.Explain(specs[199].Id, nil)
				require.Equal(f, c.want, e.GetReasons()[0].GetCause(), "%v", e)
				require.NotContains(f, e.String(), "waits for a worker")
			})
		})
	}
}

func TestExplain_offersOnceToTakeBackLeasesThatTheCommandSelects(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Concurrency: new(int32(2)), LeaseTime: durationpb.New(time.Hour)}, func(f *matchingtest.Fixture) {
		for range 50 {
			f.Complete("q", workFor(f, 2, 100*time.Millisecond)...)
		}
		workFor(f, 2, 100*time.Millisecond)
		id := f.Add("q", matchingtest.Spec(""))[0].GetId()
		time.Sleep(20 * time.Second)
		require.NotContains(f, f.Explain(id, nil).String(), "--release", "the leases are too young to doubt")
		time.Sleep(20 * time.Second)
		e := f.Explain(id, nil).String()
		require.Equal(f, 1, strings.Count(e, "--release --silent-for 40s"), e)
		filter := &v1.TaskFilter{SilentFor: durationpb.New(40 * time.Second)}
		require.EqualValues(f, 2, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: filter})).GetChanged())
	})
}

func TestExplain_givesAFairnessKeyInOnePartitionItsWholeRate(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 4, KeyRateLimit: new(2.0)}, func(f *matchingtest.Fixture) {
		specs := f.AddSpecs(200, func(_ int, s *v1.TaskSpec) { s.Key, s.FairnessKey = "k", "t" })
		defer f.Handle(3, 50*time.Millisecond, func(task *v1.LeasedTask) { f.Complete("q", task) })()
		time.Sleep(10 * time.Second)
		require.InEpsilon(f, 90, f.Explain(specs[199].Id, nil).GetStart().GetWait().AsDuration().Seconds(), 0.2)
	})
}
