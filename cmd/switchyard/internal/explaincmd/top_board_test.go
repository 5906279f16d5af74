package explaincmd

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// troubledList has a queue that has been behind for 20 of its 40 known minutes, one out of reach, and a healthy one.
func troubledList() (*v1.ListQueueHistoriesResponse, time.Time) {
	now := time.Date(2030, 1, 1, 12, 20, 30, 0, time.UTC)
	late := &v1.ListQueueHistoriesResponse_Entry{Queue: "mails", Explanation: &v1.QueueExplanation{
		Behind: true, Cause: v1.QueueExplanation_CAUSE_WORKERS_GONE, Summary: "15 of 25 workers are gone", Since: timestamppb.New(now.Add(-20 * time.Minute)),
		BacklogAge: durationpb.New(20 * time.Minute), Ready: 120_000, AddRate: 200, CompleteRate: 100, Workers: &v1.WorkerDemand{Present: 10, Wanted: 65},
	}}
	for ago := time.Duration(39); ago > 0; ago-- {
		late.Minutes = append(late.Minutes, &v1.QueueMinute{
			Start: timestamppb.New(now.Truncate(time.Minute).Add(-ago * time.Minute)), BacklogAge: durationpb.New(max(20-ago, 0) * time.Minute),
		})
	}
	return &v1.ListQueueHistoriesResponse{Queues: []*v1.ListQueueHistoriesResponse_Entry{late, {Queue: "far", Error: "silent\x1b[2J"}, {
		Queue: "pdf", Explanation: &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE, Summary: "keeping up", AddRate: 0.5, CompleteRate: 0.5, Workers: &v1.WorkerDemand{Present: 1, Wanted: 1}},
	}}}, now
}

func TestBoard_showsWhatSinceWhenAndWhyInOneRow(t *testing.T) {
	list, now := troubledList()
	require.Equal(t, `1 queue is behind, 1 unreachable  (namespace shop, 12:20:30)

  QUEUE  OLDEST    READY  ADDED/S  DONE/S        WORKERS  LAST HOUR             WHY
! mails  20m00s  120,000      200     100  10 (needs 65)        ▁▁▁▁▁▁▁▃▄▅▆▆▇▇  15 of 25 workers are gone, since 12:00
? far         ?        ?        ?       ?              ?                        silent\u001b[2J
  pdf         -        0      0.5     0.5              1                     ▁  keeping up`, strings.Join(board{namespace: "shop", now: now}.lines(list), "\n"))
}

func TestBoard_fitsAnyTerminal(t *testing.T) {
	list, now := troubledList()
	for width := 2; width < 200; width += 3 {
		for height := boardFrame; height < 10; height++ {
			lines := board{now: now, width: width, height: height, hint: "q quits"}.lines(list)
			require.LessOrEqual(t, len(lines), height)
			for _, line := range lines {
				require.Less(t, utf8.RuneCountInString(line), width, line)
			}
			if width >= 60 && height > 5 {
				require.Contains(t, strings.Join(lines, "\n"), "15 of 25 workers are gone", width)
			}
		}
	}
}

func TestBoard_keepsWorkersAndTheLastHourIn80Columns(t *testing.T) {
	list, now := troubledList()
	e := list.GetQueues()[0].GetExplanation()
	e.Held, e.Delayed, e.Retrying, e.Dead = 1000, 20_000, 30, 4000
	require.Regexp(t, `DEAD .* WORKERS  LAST HOUR$`, board{now: now, width: 80, height: 24}.lines(list)[2])
}

func TestPerMinute_makesNoRateOfABurst(t *testing.T) {
	burst := &v1.QueueMinute{Added: 30_000, Recorded: durationpb.New(15 * time.Second)}
	require.EqualValues(t, 30_000, perMinute([]*v1.QueueMinute{burst}, (*v1.QueueMinute).GetAdded)(burst))
	whole := &v1.QueueMinute{Added: 130_000, Recorded: durationpb.New(time.Minute)}
	require.EqualValues(t, 120_000, perMinute([]*v1.QueueMinute{whole, burst}, (*v1.QueueMinute).GetAdded)(burst))
}

func TestHeadline_countsAQueueWithFreshDeadTasks(t *testing.T) {
	e := &v1.QueueExplanation{Cause: v1.QueueExplanation_CAUSE_NONE, Findings: []*v1.Finding{{Cause: "tasks_dead"}, {Cause: "recent_failures"}}}
	require.Contains(t, headline(&v1.ListQueueHistoriesResponse{Queues: []*v1.ListQueueHistoriesResponse_Entry{{Explanation: e}}}), "1 losing tasks")
}
