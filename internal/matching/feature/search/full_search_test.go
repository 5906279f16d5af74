package search_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func keepingAll(t *testing.T, test func(f *matchingtest.Fixture)) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(100 * time.Hour), Retry: &v1.RetryPolicy{NoBackoff: true}}, test)
}

func failWith(f *matchingtest.Fixture, text string, forGood bool) {
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), Error: text, NotRetryable: forGood})
}

// placesOf returns where each match has the text, as "place name: excerpt".
func placesOf(f *matchingtest.Fixture, req *v1.SearchTasksRequest) (places []string) {
	req.PageSize = 100
	for _, task := range searchAll(f, req, nil) {
		m := task.GetTextMatch()
		if req.FailedWith != nil {
			m = task.GetErrorMatch()
		}
		places = append(places, m.GetPlace()+" "+m.GetName()+": "+m.GetExcerpt())
	}
	return places
}

// liveEventfully completes a task that has a text in every place. Its errors come before a redrive, at a step, and after that.
func liveEventfully(f *matchingtest.Fixture) {
	s := matchingtest.Spec("the payload")
	s.Headers = map[string]string{"doc": "Q3-report.pdf", "traceparent": "00-4bf9", "sealed": string(sealedIBM)}
	s.FairnessKey = "acme"
	f.Add("q", s)
	failWith(f, "ledger is locked", true)
	f.RedriveIn("q", &v1.RedriveDeadTasksRequest{All: true})
	lease := f.Next()
	f.Record(lease, &matchingtest.StepRecord{Name: "embed", Error: &v1.TaskError{Type: "Overloaded", Message: "status 503"}})
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: lease.GetLeaseToken(), Error: "a step has failed"})
	lease = f.Next()
	f.Record(lease, &matchingtest.StepRecord{Name: "embed"})
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: lease.GetLeaseToken(), Error: "connection reset"})
	f.CompleteWith(f.Next(), `"INV-2071"`)
}

func TestSearchTasks_saysWhereItHasFoundTheText(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		liveEventfully(f)
		for text, want := range map[string][]string{
			"acme":           {"fairness_key : "},
			"the payload":    {"payload : "},
			"q3-REPORT":      {"header doc: Q3-report.pdf"},
			"doc=q3":         {"header doc: Q3-report.pdf"},
			"inv-2071":       {`result : "INV-2071"`},
			"ledger":         {"earlier_error : ledger is locked"},
			"reset":          {"earlier_error : connection reset"},
			"503":            {"step_error embed: Overloaded: status 503"},
			"traceparent":    nil,
			"ibm":            nil,
			"somewhere else": nil,
		} {
			require.Equal(f, want, placesOf(f, &v1.SearchTasksRequest{Text: text}), text)
		}
		require.Equal(f, "doc=Q3-report.pdf", searchAll(f, &v1.SearchTasksRequest{PageSize: 1}, nil)[0].GetHeaderExcerpt())
	})
}

func TestSearchTasks_failedWithLooksOnlyInErrors(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		liveEventfully(f)
		f.Add("q", matchingtest.Spec("invoice 503"))
		f.CompleteWith(f.Next(), "503")
		f.Add("q", matchingtest.Spec("x"))
		failWith(f, "got a 503", true)
		want := []string{"last_error : got a 503", "step_error embed: Overloaded: status 503"}
		require.Equal(f, want, placesOf(f, &v1.SearchTasksRequest{FailedWith: new("503")}))
		require.Equal(f, want, placesOf(f, &v1.SearchTasksRequest{FailedWith: new(api.AnyError)}))
		require.Equal(f, want[1:], placesOf(f, &v1.SearchTasksRequest{FailedWith: new("503"), Text: "report"}))
	})
}

func TestSearchTasks_countsAnEncryptedResultAndNeverMatchesIt(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		f.CompleteWith(f.Next(), string(sealedIBM))
		ids, unreadable := searchCounting(f, &v1.SearchTasksRequest{Text: "ibm", PageSize: 10})
		require.Empty(f, ids)
		require.EqualValues(f, 1, unreadable)
	})
}

func TestFilter_ofErrorsStillSelectsOnlyByTheLastOne(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		failWith(f, "status 503", false)
		failWith(f, "bad input", true)
		filter := &v1.TaskFilter{ErrorContains: "503"}
		require.Len(f, placesOf(f, &v1.SearchTasksRequest{Text: "503"}), 1)
		require.Empty(f, placesOf(f, &v1.SearchTasksRequest{Filter: filter}))
		require.Empty(f, f.Matches(filter))
		require.Zero(f, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: filter})).GetChanged())
	})
}

func TestFilter_leavesOutChildrenInListsSearchesAndChanges(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		run := f.Waiting(matchingtest.Spec("run"), matchingtest.GatherStep("q", matchingtest.Specs(3)...))
		f.Complete("q", f.Next())
		plain := matchingtest.Spec("plain")
		f.Add("q", plain)
		want := []string{run.Id, plain.Id}
		filter := &v1.TaskFilter{NoChildren: new(true)}
		require.Len(f, searchAll(f, &v1.SearchTasksRequest{PageSize: 10}, nil), 5)
		require.ElementsMatch(f, want, matchingtest.ListedIDs(searchAll(f, &v1.SearchTasksRequest{Filter: filter, PageSize: 10}, nil)))
		require.ElementsMatch(f, want, matchingtest.ListedIDs(f.Matches(filter)))
		require.Empty(f, f.Matches(&v1.TaskFilter{NoChildren: new(true), States: []v1.TaskState{v1.TaskState_TASK_STATE_COMPLETED}}))
		require.EqualValues(f, 2, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: filter})).GetChanged())
	})
}

func release(f *matchingtest.Fixture, l *v1.LeasedTask) {
	_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{l.GetLeaseToken()}})
	require.NoError(f, err)
}

func TestSearchTasks_totalTimeSpansRetriesWaitsAndContinuations(t *testing.T) {
	keepingAll(t, func(f *matchingtest.Fixture) {
		newest := func() *v1.Task { return searchAll(f, &v1.SearchTasksRequest{PageSize: 10}, nil)[0] }
		expect := func(want time.Duration) {
			f.Helper()
			require.InDelta(f, want.Seconds(), newest().GetTotalTime().AsDuration().Seconds(), 5)
		}
		f.Add("q", matchingtest.Spec("run"))
		time.Sleep(time.Hour)
		require.Nil(f, newest().TotalTime)

		lease := f.Next()
		time.Sleep(time.Minute)
		f.SuspendForAnHour(lease, matchingtest.SleepStep())
		time.Sleep(time.Hour)
		expect(61 * time.Minute)
		lease = f.Next()
		require.Nil(f, f.Record(lease, &matchingtest.StepRecord{Type: v1.StepType_STEP_TYPE_CONTINUE}).GetError())
		release(f, lease)
		lease = f.Next()
		time.Sleep(2 * time.Minute)
		f.Complete("q", lease)
		time.Sleep(time.Hour)
		expect(63 * time.Minute)
		require.InDelta(f, 120, newest().GetRunTime().AsDuration().Seconds(), 5)

		f.Add("q", matchingtest.Spec("plain"))
		time.Sleep(time.Hour)
		failWith(f, "once", false)
		time.Sleep(10 * time.Minute)
		failWith(f, "twice", true)
		time.Sleep(time.Hour)
		expect(10 * time.Minute)
	})
}

func TestSearchTasks_claimsNoFullSearchBeforeTheUpgradeIsFinished(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		gate.Raise(feature.Fifth)
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate})
		f.CreateWith("q", &v1.QueueConfig{Partitions: 1})
		s := matchingtest.Spec("x")
		s.Headers = map[string]string{"doc": "report"}
		f.Add("q", s)
		for _, full := range []bool{false, true} {
			found, err := f.SearchTasks(f.Ctx, &v1.SearchTasksRequest{Namespace: "default", Text: "report", PageSize: 10})
			require.NoError(t, err)
			require.Equal(t, []bool{full, full}, []bool{found.GetFullSearch(), len(found.Tasks) == 1})
			gate.Raise(feature.Sixth)
		}
	})
}
