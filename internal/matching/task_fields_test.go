package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

func TestTaskSpec_everyFieldOutlastsARestart(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		store := matchingtest.NewStore(t, "")
		f := matchingtest.TimelessFixture(t, matching.Options{Router: store, Partitions: 1})
		plain, member := taskfields.Spec(taskfields.Dependencies), matchingtest.Spec("")
		final := taskfields.Spec("run_at delay unique batch")
		final.BatchSize, final.After = 1, []*v1.TaskRef{{Id: plain.GetId(), Key: plain.GetKey()}}
		member.Batch = &v1.TaskRef{Id: final.GetId(), Key: final.GetKey()}
		for _, s := range []*v1.TaskSpec{plain, final, member} {
			require.Nil(t, f.Add("q", s)[0].GetError())
		}
		require.NoError(t, f.Stop(f.Ctx))

		f = matchingtest.TimelessFixture(t, matching.Options{Router: store, Partitions: 1})
		taskfields.Require(t, plain, f.Get("q", plain.GetId()))
		final.IgnoreFailedDependencies = false // It shows only below, as does the member's batch.
		taskfields.Require(t, final, f.Get("q", final.GetId()))
		for _, s := range []*v1.TaskSpec{plain, member} {
			_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Key: s.GetKey()})
			require.NoError(t, err)
		}
		require.Equal(t, final.GetId(), f.Poll("q", 1, time.Minute, time.Minute)[0].GetId())
	})
}

func TestTaskSpec_everyFieldFollowsAMove(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		s := taskfields.Spec(taskfields.Dependencies)
		f.CreateWith("to", &v1.QueueConfig{})
		require.Nil(f, f.Add("q", s)[0].GetError())
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "to", All: true})).GetChanged())
		s.Unique = nil // It had a meaning only in the queue that the task has left.
		taskfields.Require(f, s, f.Get("to", s.GetId()))
	})
}

func TestTaskSpec_everyFieldFollowsASchedule(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		s := taskfields.Spec("id run_at delay", taskfields.Dependencies)
		_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{
			Every: durationpb.New(matchingtest.SchedulePeriod), Task: s,
		}})
		require.NoError(f, err)
		time.Sleep(matchingtest.SchedulePeriod / 2)
		schedule := f.AfterPeriods(1)
		require.True(f, proto.Equal(s, schedule.GetSpec().GetTask()))
		taskfields.Require(f, s, f.Get("q", schedule.GetLastTaskId()))
	})
}

func TestTaskSpec_everyFieldOfTheContentReplacesThatOfAUniqueTask(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		s := taskfields.Spec("delay", taskfields.Dependencies)
		s.Unique.Mode = v1.Unique_MODE_REPLACE
		first := &v1.TaskSpec{Id: matchingtest.Spec("").GetId(), Kind: "old", Unique: s.Unique, Key: s.Key, FairnessKey: s.FairnessKey}
		f.Add("q", first)
		require.True(f, f.Add("q", s)[0].GetMerged())
		// docs/reference/rules-delivery.md says what a task keeps.
		taskfields.Require(f, taskfields.Without(s, "id timeout keep_result keep_completed fairness_weight children_inherit"), f.Get("q", first.GetId()))
	})
}
