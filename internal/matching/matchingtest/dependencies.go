package matchingtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
)

// DependencyRig has the queues p and q. Parents are usually in p.
type DependencyRig struct{ *MailRig }

func SpecAfter(queue string, parents ...*v1.TaskSpec) *v1.TaskSpec {
	s := Spec("")
	for _, p := range parents {
		s.After = append(s.After, &v1.TaskRef{Queue: queue, Id: p.GetId()})
	}
	return s
}

func FinalSpec(size int64) *v1.TaskSpec {
	s := Spec("")
	s.BatchSize = size
	return s
}

// MemberOf makes s a member of a batch in q.
func MemberOf(final, s *v1.TaskSpec) *v1.TaskSpec {
	s.Batch = &v1.TaskRef{Queue: "q", Id: final.GetId()}
	return s
}

// Expect adds tasks, and checks the reason with which each is refused.
func (r DependencyRig) Expect(why, queue string, tasks ...*v1.TaskSpec) {
	r.Helper()
	for _, result := range r.Add(queue, tasks...) {
		require.Equal(r, why, result.GetError().GetReason(), result.GetError().GetMessage())
	}
}

// WithEnds runs a test in virtual time, with the queue "q". Its rows must be sound afterwards.
func WithEnds(t *testing.T, c *v1.QueueConfig, test func(f *Fixture)) {
	InBubble(t, func(t *testing.T) {
		f := TimelessFixture(t, matching.Options{Router: NewStore(t, "")})
		f.CreateWith("q", c)
		test(f)
		require.Empty(t, f.Repair("q", false).GetFindings())
	})
}

// InEachLayout runs a test with one partition, with several, and with all tasks in one of several.
func InEachLayout(t *testing.T, test func(t *testing.T, partitions int32, tasks []*v1.TaskSpec)) {
	for _, l := range []struct {
		partitions int32
		key        string
	}{{1, ""}, {4, ""}, {4, "k"}} {
		tasks := make([]*v1.TaskSpec, 12)
		for i := range tasks {
			tasks[i] = Spec("p")
			tasks[i].Key = l.key
		}
		t.Run(fmt.Sprint(l), func(t *testing.T) { test(t, l.partitions, tasks) })
	}
}

func (f *Fixture) FailNext(forGood bool) *v1.FailTasksResponse_Result {
	return f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: forGood})
}

func (f *Fixture) Reschedule(s *v1.TaskSpec, delay time.Duration) error {
	_, err := f.RescheduleTask(f.Ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Delay: durationpb.New(delay)})
	return err
}
