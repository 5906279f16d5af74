package failurehandlers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// handled returns a task whose failure handler goes to the queue "failures".
func handled(payload string) *v1.TaskSpec {
	s := matchingtest.Spec(payload)
	s.Headers = map[string]string{"tenant": "a"}
	s.OnFailure = &v1.FailureHandler{Kind: "mourn", Queue: "failures"}
	return s
}

// failures completes the failure handlers in a queue, and returns the payload, the cause and the error type of each.
func failures(f *matchingtest.Fixture, queue string) (all []string) {
	f.Helper()
	time.Sleep(5 * time.Second)
	for tasks := f.Poll(queue, 100, 0, time.Minute); len(tasks) > 0; tasks = f.Poll(queue, 100, 0, time.Minute) {
		for _, task := range tasks {
			var failed v1.FailedTask
			require.NoError(f, protojson.Unmarshal([]byte(task.Headers[api.HeaderFailure]), &failed))
			require.Equal(f, []string{"mourn", "a", "q", "k"}, []string{task.Kind, task.Headers["tenant"], failed.Queue, failed.Kind})
			require.NotEmpty(f, failed.ErrorMessage)
			all = append(all, fmt.Sprintf("%s %s %s", task.Payload, failed.Cause, failed.ErrorType))
		}
		f.Complete(queue, tasks...)
	}
	return all
}

func decline(f *matchingtest.Fixture, queue string, forGood bool) {
	f.Helper()
	f.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: f.Poll(queue, 1, time.Minute, time.Minute)[0].LeaseToken, NotRetryable: forGood,
		Error: "no", ErrorParts: &v1.TaskError{Type: "Declined", Message: "no"}})
}

func TestFailureHandler_isAddedOnceForEachDeath(t *testing.T) {
	second := durationpb.New(time.Second)
	const declined = "x failed Declined"
	for name, c := range map[string]struct {
		do   func(f *matchingtest.Fixture, s *v1.TaskSpec)
		want []string
	}{
		"first attempt": {func(f *matchingtest.Fixture, s *v1.TaskSpec) { f.Add("q", s); decline(f, "q", true) }, []string{declined}},
		"last attempt": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			decline(f, "q", false)
			decline(f, "q", false)
		}, []string{declined}},
		"purged and reloaded at once": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			decline(f, "q", true)
			f.UnloadAll("q", 3)
			f.Cancel(s)
		}, []string{declined}},
		"crash": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			s.MaxAttempts = 1
			f.Add("q", s)
			f.Poll("q", 1, 0, time.Second)
		}, []string{"x failed WorkerCrashed"}},
		"timeout": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			s.MaxAttempts = 1
			s.Timeout = second
			f.Add("q", s)
			f.Poll("q", 1, 0, time.Minute)
		}, []string{"x failed Timeout"}},
		"expiry in an unloaded queue": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			s.TimeToLive = durationpb.New(time.Hour)
			f.Add("q", s)
			f.UnloadAll("q", 3)
			time.Sleep(62 * time.Minute)
		}, []string{"x expired Expired"}},
		"expiry behind its key": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Update("q", &v1.QueueConfig{KeyConcurrency: new(int32(0))}, "key_concurrency")
			s.TimeToLive = second
			s.Key = "key"
			f.Add("q", s)
		}, []string{"x expired Expired"}},
		"failed parent, before and after the add": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			parent := matchingtest.Spec("parent")
			late := handled("late")
			s.After, late.After = []*v1.TaskRef{{Id: parent.Id}}, []*v1.TaskRef{{Id: parent.Id}}
			f.Add("q", parent)
			f.Add("q", s)
			decline(f, "q", true)
			f.Add("q", late)
		}, []string{"x dependency_failed DependencyFailed", "late dependency_failed DependencyFailed"}},
		"fewer attempts": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			decline(f, "q", false)
			f.Update("q", &v1.QueueConfig{MaxAttempts: 1}, "max_attempts")
		}, []string{"x failed "}},
		"again after a redrive": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			decline(f, "q", true)
			require.Equal(f, []string{declined}, failures(f, "failures"))
			f.RedriveTasks(s)
			decline(f, "q", true)
		}, []string{declined}},
		"not again as a dead letter": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.MakeQueue("letters", 1)
			f.Update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
			f.Add("q", s)
			decline(f, "q", true)
			decline(f, "letters", true)
			require.Equal(f, "mourn", f.Get("letters", s.Id).GetOnFailure().GetKind())
		}, []string{declined}},
		"that of the newest content": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			old := matchingtest.Spec("old")
			old.Unique = &v1.Unique{Value: "v", Mode: v1.Unique_MODE_REPLACE}
			s.Unique = old.Unique
			f.Add("q", old)
			f.Add("q", s)
			decline(f, "q", true)
		}, []string{declined}},
		"cancelled": {func(f *matchingtest.Fixture, s *v1.TaskSpec) { f.Add("q", s); f.Cancel(s) }, nil},
		"completed": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			f.Complete("q", f.Poll("q", 1, 0, time.Minute)...)
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 3, MaxAttempts: 2}, func(f *matchingtest.Fixture) {
				c.do(f, handled("x"))
				require.ElementsMatch(f, c.want, failures(f, "failures"))
			})
		})
	}
}

func TestFailureHandler_outlastsTheLimitsOfItsQueue(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{
		"time to live": {TimeToLive: durationpb.New(time.Second)}, "refusing": {MaxLength: 2}, "dropping": {MaxLength: 2, DropOldest: true},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, &v1.QueueConfig{TimeToLive: durationpb.New(time.Second)}, func(f *matchingtest.Fixture) {
				f.CreateWith("failures", config)
				for range 300 {
					f.Add("q", handled("x"))
				}
				time.Sleep(time.Minute)
				require.Len(f, failures(f, "failures"), 300)
			})
		})
	}
}
