package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// handled returns a task whose failure handler goes to the queue "failures".
func handled(payload string) *v1.TaskSpec {
	s := spec(payload)
	s.Headers = map[string]string{"tenant": "a"}
	s.OnFailure = &v1.FailureHandler{Kind: "mourn", Queue: "failures"}
	return s
}

// failures completes the failure handlers in a queue, and returns the payload, the cause and the error type of each.
func (f *fixture) failures(queue string) (all []string) {
	f.Helper()
	time.Sleep(5 * time.Second)
	for tasks := f.poll(queue, 100, 0, time.Minute); len(tasks) > 0; tasks = f.poll(queue, 100, 0, time.Minute) {
		for _, task := range tasks {
			var failed v1.FailedTask
			require.NoError(f, protojson.Unmarshal([]byte(task.Headers[api.HeaderFailure]), &failed))
			require.Equal(f, []string{"mourn", "a", "q", "k"}, []string{task.Kind, task.Headers["tenant"], failed.Queue, failed.Kind})
			require.NotEmpty(f, failed.ErrorMessage)
			all = append(all, fmt.Sprintf("%s %s %s", task.Payload, failed.Cause, failed.ErrorType))
		}
		f.complete(queue, tasks...)
	}
	return all
}

func (f *fixture) decline(queue string, forGood bool) {
	f.Helper()
	f.fail(queue, &v1.FailTasksRequest_Failure{LeaseToken: f.poll(queue, 1, time.Minute, time.Minute)[0].LeaseToken, NotRetryable: forGood,
		Error: "no", ErrorParts: &v1.TaskError{Type: "Declined", Message: "no"}})
}

func TestFailureHandler_isAddedOnceForEachDeath(t *testing.T) {
	second := durationpb.New(time.Second)
	const declined = "x failed Declined"
	for name, c := range map[string]struct {
		do   func(f *fixture, s *v1.TaskSpec)
		want []string
	}{
		"first attempt": {func(f *fixture, s *v1.TaskSpec) { f.add("q", s); f.decline("q", true) }, []string{declined}},
		"last attempt":  {func(f *fixture, s *v1.TaskSpec) { f.add("q", s); f.decline("q", false); f.decline("q", false) }, []string{declined}},
		"purged and reloaded at once": {func(f *fixture, s *v1.TaskSpec) {
			f.add("q", s)
			f.decline("q", true)
			f.unloadAll("q", 3)
			f.cancelTask(s)
		}, []string{declined}},
		"crash": {func(f *fixture, s *v1.TaskSpec) {
			s.MaxAttempts = 1
			f.add("q", s)
			f.poll("q", 1, 0, time.Second)
		}, []string{"x failed WorkerCrashed"}},
		"timeout": {func(f *fixture, s *v1.TaskSpec) {
			s.MaxAttempts = 1
			s.Timeout = second
			f.add("q", s)
			f.poll("q", 1, 0, time.Minute)
		}, []string{"x failed Timeout"}},
		"expiry in an unloaded queue": {func(f *fixture, s *v1.TaskSpec) {
			s.TimeToLive = durationpb.New(time.Hour)
			f.add("q", s)
			f.unloadAll("q", 3)
			time.Sleep(62 * time.Minute)
		}, []string{"x expired Expired"}},
		"expiry behind its key": {func(f *fixture, s *v1.TaskSpec) {
			f.update("q", &v1.QueueConfig{KeyConcurrency: new(int32(0))}, "key_concurrency")
			s.TimeToLive = second
			s.Key = "key"
			f.add("q", s)
		}, []string{"x expired Expired"}},
		"failed parent, before and after the add": {func(f *fixture, s *v1.TaskSpec) {
			parent := spec("parent")
			late := handled("late")
			s.After, late.After = []*v1.TaskRef{{Id: parent.Id}}, []*v1.TaskRef{{Id: parent.Id}}
			f.add("q", parent)
			f.add("q", s)
			f.decline("q", true)
			f.add("q", late)
		}, []string{"x dependency_failed DependencyFailed", "late dependency_failed DependencyFailed"}},
		"fewer attempts": {func(f *fixture, s *v1.TaskSpec) {
			f.add("q", s)
			f.decline("q", false)
			f.update("q", &v1.QueueConfig{MaxAttempts: 1}, "max_attempts")
		}, []string{"x failed "}},
		"again after a redrive": {func(f *fixture, s *v1.TaskSpec) {
			f.add("q", s)
			f.decline("q", true)
			require.Equal(f, []string{declined}, f.failures("failures"))
			f.redriveTasks(s)
			f.decline("q", true)
		}, []string{declined}},
		"not again as a dead letter": {func(f *fixture, s *v1.TaskSpec) {
			f.makeQueue("letters", 1)
			f.update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
			f.add("q", s)
			f.decline("q", true)
			f.decline("letters", true)
			require.Equal(f, "mourn", f.get("letters", s.Id).GetOnFailure().GetKind())
		}, []string{declined}},
		"that of the newest content": {func(f *fixture, s *v1.TaskSpec) {
			old := spec("old")
			old.Unique = &v1.Unique{Value: "v", Mode: v1.Unique_MODE_REPLACE}
			s.Unique = old.Unique
			f.add("q", old)
			f.add("q", s)
			f.decline("q", true)
		}, []string{declined}},
		"cancelled": {func(f *fixture, s *v1.TaskSpec) { f.add("q", s); f.cancelTask(s) }, nil},
		"completed": {func(f *fixture, s *v1.TaskSpec) { f.add("q", s); f.complete("q", f.poll("q", 1, 0, time.Minute)...) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			toExplain(t, &v1.QueueConfig{Partitions: 3, MaxAttempts: 2}, func(f *fixture) {
				c.do(f, handled("x"))
				require.ElementsMatch(f, c.want, f.failures("failures"))
			})
		})
	}
}

func TestFailureHandler_outlastsTheLimitsOfItsQueue(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{
		"time to live": {TimeToLive: durationpb.New(time.Second)}, "refusing": {MaxLength: 2}, "dropping": {MaxLength: 2, DropOldest: true},
	} {
		t.Run(name, func(t *testing.T) {
			toExplain(t, &v1.QueueConfig{TimeToLive: durationpb.New(time.Second)}, func(f *fixture) {
				f.createWith("failures", config)
				for range 300 {
					f.add("q", handled("x"))
				}
				time.Sleep(time.Minute)
				require.Len(f, f.failures("failures"), 300)
			})
		})
	}
}
