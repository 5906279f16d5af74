package method

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

const (
	// fanOutBytes covers a queue's row with all its fairness keys, and the goroutines that call its partitions.
	fanOutBytes = 256 << 10
	// kindStatsBytes and fairnessCountBytes cover what the limits in package fanout allow statistics, and a count of fairness keys.
	kindStatsBytes     = 16 << 20
	fairnessCountBytes = 1 << 20
	// pollerBytes is the memory of a described poller without its identity.
	pollerBytes = 128
	// historyBytes covers the last hour of a queue, as the history owner sends it and in the response.
	historyBytes = 32 << 10
)

// These are the values of Method.Reserve. A factor of 2 counts rows both as stored and as decoded.

func fanOut(*api.Limits) int        { return fanOutBytes }
func onePage(*api.Limits) int       { return api.PageBytes }
func oneTask(l *api.Limits) int     { return 2 * l.PayloadBytes } // with its result or checkpoint
func oneSchedule(l *api.Limits) int { return 2 * l.PayloadBytes }
func payloadPage(l *api.Limits) int { return 2 * (api.PageBytes + l.PayloadBytes) }
func taskPage(l *api.Limits) int    { return 2*(api.PageBytes+l.PayloadBytes) + fanOutBytes }
func deadPage(l *api.Limits) int    { return 2*api.PageBytes + l.PayloadBytes }
func queuePage(*api.Limits) int     { return 2*api.PageBytes + fanOutBytes }
func historyPage(*api.Limits) int   { return 4*fanOutBytes + api.ListedHistories*historyBytes }
func kindStats(*api.Limits) int     { return kindStatsBytes }
func allOperations(*api.Limits) int { return 3*api.PageBytes + fanOutBytes }

// errorGroups covers one step of the search, and the groups.
func errorGroups(*api.Limits) int { return 2*api.PageBytes + errorgroup.TallyBytes + fanOutBytes }

// taskForecast covers the task with its payload, and the summaries of the partitions.
func taskForecast(l *api.Limits) int { return l.PayloadBytes + api.PageBytes }

// oneHistory is less than a forecast needs, but a node runs only a few of those at a time.
func oneHistory(*api.Limits) int { return fanOutBytes + historyBytes }

// queueDescription counts each poller twice: for its partition and for the queue.
func queueDescription(l *api.Limits) int {
	return api.PageBytes + 2*api.DescribedPollers*(pollerBytes+l.IdentityBytes) + 2*api.DescribedKindBytes + fairnessCountBytes
}
