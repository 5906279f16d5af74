package matchingtest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
)

// WithSchedule runs a test in virtual time, half a period after it has put the schedule "s" into the queue "q".
func WithSchedule(t *testing.T, overlap v1.ScheduleSpec_Overlap, o matching.Options, test func(f *Fixture)) {
	InBubble(t, func(t *testing.T) {
		o.Router = NewStore(t, "")
		f := TimelessFixture(t, o)
		require.NoError(t, f.PutPeriodicSchedule("q", "s", overlap))
		time.Sleep(SchedulePeriod / 2)
		test(f)
	})
}

const SchedulePeriod = 20 * time.Second

func (f *Fixture) PutPeriodicSchedule(queue, name string, overlap v1.ScheduleSpec_Overlap) error {
	_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: queue, Name: name, Spec: &v1.ScheduleSpec{
		Every: durationpb.New(SchedulePeriod), Overlap: overlap, Task: &v1.TaskSpec{Kind: "k", Key: "customer"},
	}})
	return err
}

// AfterPeriods lets time pass, and returns the schedule.
func (f *Fixture) AfterPeriods(n time.Duration) *v1.Schedule {
	time.Sleep(n * SchedulePeriod)
	resp, err := f.GetSchedule(f.Ctx, &v1.GetScheduleRequest{Namespace: "default", Queue: "q", Name: "s"})
	require.NoError(f, err)
	return resp.GetSchedule()
}
