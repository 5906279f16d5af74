package journal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const abandoned = v1.StepState_STEP_STATE_ABANDONED

func parallel(record *journal.Record) *journal.Record {
	record.JournalVersion = api.JournalParallel
	return record
}

func sleep(name string, d time.Duration) *journal.Record {
	return parallel(&journal.Record{Name: name, Type: v1.StepType_STEP_TYPE_SLEEP, Wait: durationpb.New(d)})
}

func nextMessage(step string) *journal.Record {
	return parallel(&journal.Record{Name: step, Type: v1.StepType_STEP_TYPE_NEXT_MESSAGE, Signals: []string{"chat"}, Wait: durationpb.New(time.Hour)})
}

func suspendAfter(order int32) *journal.Record {
	return parallel(&journal.Record{SuspendAfter: &order})
}

func abandon(of *journal.Record) *journal.Record {
	return parallel(&journal.Record{Name: of.Name, Type: of.Type, Abandoned: true})
}

func continueAsNew() *journal.Record {
	return parallel(&journal.Record{Type: v1.StepType_STEP_TYPE_CONTINUE})
}

func (r *rig) trySend(name, id string) (*v1.SendMessageResponse, error) {
	run := r.open()
	answer, err := run.Send(name, id, &v1.Value{Payload: []byte(id)})
	r.apply(run)
	return answer, err
}

func (r *rig) send(ids ...string) (last *v1.SendMessageResponse) {
	r.Helper()
	for _, id := range ids {
		var err error
		last, err = r.trySend("chat", id)
		require.NoError(r, err)
	}
	return last
}

func (r *rig) read(step string) string {
	return string(r.record(nextMessage(step)).GetValue().GetPayload())
}

// endedAfter returns the orders of steps.
func (r *rig) endedAfter(order int32) map[string]int32 {
	page, err := journal.EndedAfter(r.site, seq, 1, order, new(int64(1<<30)))
	require.NoError(r, err)
	orders := map[string]int32{}
	for _, s := range page.GetSteps() {
		orders[s.GetName()] = s.GetOrder()
	}
	return orders
}

func (r *rig) describeDead(lastError string) *v1.Run {
	r.task.State = rows.StoredDead
	r.task.LastError = lastError
	run, _, err := journal.Describe(r.site, &r.task)
	require.NoError(r, err)
	return run
}

func TestWaits_thatAreDueEndByTheirDeadlinesBeforeALaterSignal(t *testing.T) {
	r := newRig(t)
	r.record(parallel(receive("approved")))
	r.record(sleep("second", 2*time.Second))
	r.record(sleep("first", time.Second))
	r.record(suspendAfter(0))
	require.Equal(t, r.site.Time+int64(time.Second), *r.last.WaitUntil)
	r.suspend()
	r.site.Time += int64(3 * time.Second)
	r.signal("approved", "true")
	require.True(t, r.last.Resume)
	require.Equal(t, map[string]int32{"first": 1, "second": 2, "approved": 3}, r.endedAfter(0))
	require.Equal(t, map[string]int32{"approved": 3}, r.endedAfter(2))
}

func TestSuspension_needsAHandlerThatHasSeenEveryOutcome(t *testing.T) {
	r := newRig(t)
	r.record(parallel(receive("approved")))
	r.record(sleep("deadline", time.Hour))
	r.signal("approved", "true")
	r.record(suspendAfter(0))
	require.Zero(t, *r.last.WaitUntil)
	r.record(suspendAfter(1))
	require.NotZero(t, *r.last.WaitUntil)
	r.record(parallel(&journal.Record{}))
	require.Zero(t, *r.last.WaitUntil)
}

func TestResume_takesBackOnlyTheSuspensionOfItsLease(t *testing.T) {
	r := newRig(t)
	r.record(sleep("nap", time.Hour))
	r.record(suspendAfter(0))
	r.suspend()
	for i, nonce := range []uint64{r.lease.Nonce + 1, r.lease.Nonce, r.lease.Nonce} {
		run := r.open()
		run.Resume(nonce, time.Second)
		r.apply(run)
		require.Equal(t, i == 1, r.last.Resume)
	}
}

func TestJournal_isClosedToOldWorkersOnlyIfTheyWouldMisreadIt(t *testing.T) {
	for name, c := range map[string]struct {
		records []*journal.Record
		closed  bool
	}{
		"steps and one wait":     {[]*journal.Record{parallel(success("a", "")), parallel(gather(2)), suspendAfter(1)}, false},
		"waits of an old worker": {[]*journal.Record{receive("a"), receive("b")}, false},
		"two waits":              {[]*journal.Record{sleep("a", 1), sleep("b", 1)}, true},
		"a step beside a wait":   {[]*journal.Record{sleep("a", 1), parallel(success("b", ""))}, true},
		"an abandoned step":      {[]*journal.Record{abandon(success("a", ""))}, true},
		"a wait for a message":   {[]*journal.Record{nextMessage("a")}, true},
		"a continuation":         {[]*journal.Record{continueAsNew()}, true},
	} {
		r := newRig(t)
		for _, record := range c.records {
			r.record(record)
		}
		require.Equal(t, c.closed, r.task.Constraints.Has(rows.FlagParallel), name)
	}
}

func TestWaits_ofTheOldFormatGoOnInTheNewOne(t *testing.T) {
	r := newRig(t)
	r.site.OldFormat = true
	r.record(receive("left behind"))
	r.record(receive("last"))
	for _, change := range r.last.Changes {
		require.EqualValues(t, rows.FormatV1, change.Value[0], "an older node could not read it")
	}
	r.signal("left behind", "1")
	r.site.OldFormat = false
	r.attempt(1)
	r.record(suspendAfter(0))
	require.Equal(t, []v1.StepState{completed, waiting}, r.states())
	require.True(t, r.signal("last", "2").GetReceived())
}

func TestMessages_keepTheirOrderWhenAWaitIsAbandonedOrDiscarded(t *testing.T) {
	r := newRig(t)
	r.send("a", "b", "c")
	require.Equal(t, "a", r.read("lost"))
	r.record(abandon(nextMessage("lost")))
	require.Equal(t, "ab", r.read("1")+r.read("2"))
	require.NoError(t, r.redriveFrom("1", ""))
	require.Equal(t, "ab", r.read("1")+r.read("2"))
	require.NoError(t, r.redriveFrom("2", ""))
	require.Equal(t, "bc", r.read("2")+r.read("3"))
}

func (r *rig) redriveFrom(step, receiver string) error {
	r.task.State = rows.StoredDead
	run := r.open()
	if _, err := run.RedriveFrom(step, receiver); err != nil {
		return err
	}
	r.apply(run)
	r.attempt(1)
	return nil
}

func TestRedriveFrom_discardsOnlyTheMessageOfTheNamedStep(t *testing.T) {
	for _, c := range []struct{ from, receiver, unread string }{{"1", "1", "bcd"}, {"1", "2", "acd"}, {"2", "3", "bde"}} {
		r := newRig(t)
		r.send("a", "b", "c", "d", "e")
		require.Equal(t, "abc", r.read("1")+r.read("2")+r.read("3"))
		r.record(abandon(sleep("silence", time.Hour)))
		for _, wrong := range []string{"1", "silence", "unknown"} {
			require.Equal(t, reason.StepNotFound, reason.Of(r.redriveFrom("2", wrong)), wrong)
		}
		require.NoError(t, r.redriveFrom(c.from, c.receiver))
		require.Equal(t, c.unread, r.read("x")+r.read("y")+r.read("z"))
	}
}

func TestRedriveFrom_restartsATimerThatHasLostToTheStep(t *testing.T) {
	r := newRig(t)
	r.send("a")
	r.record(parallel(sleep("silence", time.Hour)))
	require.Equal(t, "a", r.read("turn"))
	r.record(abandon(sleep("silence", 0)))
	require.NoError(t, r.redriveFrom("turn", ""))
	require.Empty(t, r.states())
	require.Equal(t, "a", r.read("turn"))
}

func TestRedriveFrom_discardsTheSignalOfTheNamedStep(t *testing.T) {
	for _, from := range []string{"charge", "approve"} {
		r := newRig(t)
		r.record(success("charge", ""))
		r.record(receive("approve"))
		r.signal("approve", "1")
		require.NoError(t, r.redriveFrom(from, "approve"))
		require.False(t, r.signal("approve", "2").GetAlreadySent())
	}
}

func TestSend_namesTheLimitAndLosesNothing(t *testing.T) {
	r := newRig(t)
	run := r.open()
	for i := range api.MaxUnreadMessages {
		_, err := run.Send("other", fmt.Sprint(i), nil)
		require.NoError(t, err)
	}
	r.apply(run)
	_, err := r.trySend("chat", "one more")
	require.Equal(t, reason.TooManyMessages, reason.Of(err))
	require.ErrorContains(t, err, "1000")
	require.Empty(t, r.last.Changes)
	r.record(nextMessage("turn"))
	sent := r.send("one more")
	require.True(t, sent.GetReceived())
	require.EqualValues(t, api.MaxUnreadMessages, sent.GetUnread())
}

func TestContinuation_endsItsLeaseAndKeepsWhatWasNotRead(t *testing.T) {
	r := newRig(t)
	r.send("a", "b")
	r.signal("read", "1")
	r.signal("unread", "2")
	r.record(parallel(receive("read")))
	r.read("turn")
	r.record(continueAsNew())
	r.record(continueAsNew())
	_, err := r.tryRecord(nextMessage("turn"))
	require.Equal(t, reason.LeaseLost, reason.Of(err))

	r.attempt(1)
	require.Empty(t, r.states())
	require.True(t, r.send("a").GetAlreadySent())
	require.Equal(t, "b", r.read("turn"))
	require.EqualValues(t, 1, r.record(parallel(receive("read"))).GetEpoch())
	r.record(parallel(receive("unread")))
	require.Equal(t, []v1.StepState{completed, waiting, completed}, r.states())
}

func TestOwnAttempts_waitBetweenFailuresAndCountEachOnce(t *testing.T) {
	r := newRig(t)
	r.site.Retry = rows.RetryPolicy{Initial: time.Second, Max: time.Hour, Multiplier: 2}
	try := func(n int32) v1.StepState {
		record := parallel(failure("ship", false))
		record.MaxAttempts = 2
		record.Attempt = n
		return r.record(record).GetState()
	}
	require.Equal(t, waiting, try(1))
	r.site.Time += int64(time.Second)
	require.Equal(t, retrying, try(1), "a repeated request")
	require.Equal(t, failed, try(2))
	r.redrive()
	require.Equal(t, waiting, try(1))
}

func TestRedrive_reopensWhatWasAbandonedAfterTheFailure(t *testing.T) {
	r := newRig(t)
	r.record(abandon(success("earlier", "")))
	r.record(sleep("beside", time.Hour))
	r.record(parallel(failure("ship", true)))
	r.record(abandon(sleep("beside", 0)))
	require.Nil(t, r.describeDead("declined").StandingFailure)
	r.redrive()
	require.Equal(t, []v1.StepState{abandoned, retrying, retrying}, r.states())
}

func TestDescribe_doesNotBlameADeathOnAStepWhoseErrorIsEmpty(t *testing.T) {
	r := newRig(t)
	silent := failure("notify", true)
	silent.Error = &v1.TaskError{Type: "TimeoutError"}
	r.record(parallel(failure("ship", true)))
	r.record(parallel(silent))
	r.record(parallel(&journal.Record{AfterFailure: true}))
	require.Equal(t, "ship", r.describeDead("declined").GetStandingFailure())
	require.Equal(t, "notify", r.describeDead("TimeoutError").GetStandingFailure())
	require.Nil(t, r.describeDead("lease ran out").StandingFailure)
}

func TestDescribe_believesAWorkerThatNamesTheFailedStep(t *testing.T) {
	r := newRig(t)
	r.record(parallel(failure("ship", true)))
	r.record(parallel(failure("notify", true)))
	r.record(parallel(&journal.Record{AfterFailure: true}))
	// A redrive would try this one again, but none of the others.
	r.record(parallel(failure("refund", true)))
	for name, want := range map[string]*string{"ship": new("ship"), "notify": new("notify"), "refund": nil, "": nil, "unknown": nil} {
		last := rows.Attempt{Number: 1}
		last.SetFailedStep(name)
		var b rows.Batch
		b.PutAttempt(uid, seq, &last)
		require.NoError(t, (&rows.Write{Ops: b.Args}).Apply(r.store))
		r.task.Attempt = 1
		require.Equal(t, want, r.describeDead("declined").StandingFailure)
		require.Equal(t, map[string]string{"": "ship"}[name], r.describeDead("declined").GetCaughtFailure())
	}
}

func TestRedrive_leavesAFailureWhoseCompensationHasBegun(t *testing.T) {
	r := newRig(t)
	r.record(parallel(failure("ship", true)))
	r.record(parallel(&journal.Record{AfterFailure: true}))
	require.Equal(t, "ship", r.describeDead(`step "ship": declined`).GetStandingFailure())
	require.Nil(t, r.describeDead("lease ran out").StandingFailure)
	r.redrive()
	require.Equal(t, []v1.StepState{failed}, r.states())
}

func TestRedrive_neverAddsACompletedChildAgain(t *testing.T) {
	r := newRig(t)
	r.record(gather(2))
	children := r.last.Messages
	caller, _ := children[0].Child()
	run := r.open()
	run.Report(&rows.Report{Caller: *caller, Child: children[0].ID, Outcome: rows.OutcomeCompleted, Value: rows.PackedValue(make([]byte, api.MaxJournalBytes))})
	r.apply(run)
	r.site.Time += timeout
	r.report(children[1], rows.OutcomeCompleted)
	r.redrive()
	r.record(gather(2))
	require.Empty(t, r.last.Messages)
	require.Equal(t, []v1.StepState{failed, failed, completed}, r.states())
}

func TestRedrive_replacesTheChildWithTheSameDigest(t *testing.T) {
	listed := func(digests ...string) *journal.Record {
		record := parallel(gather(len(digests)))
		for i, digest := range digests {
			record.Children[i].Digest = digest
		}
		return record
	}
	r := newRig(t)
	r.record(listed("a.1.1", "a.2.1"))
	children := r.last.Messages
	r.report(children[0], rows.OutcomeCompleted)
	r.report(children[1], rows.EndingCancelled.Outcome())
	r.redrive()
	again := listed("a.2.9", "a.1.9")
	r.record(again)
	require.Len(t, r.last.Messages, 1)
	require.Equal(t, again.Children[0].Task.Id, r.last.Messages[0].ID.String())
}

func TestRecord_warnsOnceNearALimit(t *testing.T) {
	r := newRig(t)
	for i, size := range []int{api.MaxJournalBytes / 2, api.MaxJournalBytes / 3, 1} {
		run := r.openLeased()
		result, err := run.Record(parallel(success(fmt.Sprint(i), strings.Repeat("x", size))))
		require.NoError(t, err)
		r.apply(run)
		require.Equal(t, i == 1, result.Warning != nil)
	}
	r.record(parallel(&journal.Record{Name: "large", Unrecorded: true}))
	run := r.describeDead("too large")
	require.Contains(t, run.GetWarning(), "bytes")
	require.Equal(t, "large", run.GetUnrecordedStep())
}

func TestRedriveOnly_reopensAStandingFailureAndKeepsTheOtherBranch(t *testing.T) {
	r := newRig(t)
	r.record(failure("invoice", true))
	label := success("label", "")
	label.AfterFailure = true
	r.record(label)
	r.task.State = rows.StoredDead
	run := r.open()
	require.Equal(t, reason.StepNotFound, reason.Of(run.RedriveOnly("label")))
	require.NoError(t, run.RedriveOnly("invoice"))
	r.apply(run)
	require.Equal(t, []v1.StepState{retrying, completed}, r.states())
}
