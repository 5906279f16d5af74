package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func secondVersion(record *journal.Record) *journal.Record {
	record.JournalVersion = api.JournalParallel
	return record
}

// waitFor begins a wait that has a name of its own.
func (r *rig) waitFor(name string, signals ...string) *v1.Step {
	record := secondVersion(receive(name))
	record.Signals = signals
	return r.record(record)
}

func (r *rig) timeOut() {
	r.site.Time += timeout
	r.record(secondVersion(&journal.Record{}))
}

// continueAsNew returns the warning for the worker.
func (r *rig) continueAsNew() string {
	run := r.openLeased()
	result, err := run.Record(secondVersion(&journal.Record{Type: v1.StepType_STEP_TYPE_CONTINUE}))
	require.NoError(r, err)
	r.apply(run)
	r.attempt(1)
	return result.GetWarning()
}

func (r *rig) address(epoch int32, wait, signal string) stepkey.Address {
	return stepkey.Address{Key: stepkey.Key(r.task.ID, epoch, wait), Identity: wait, Signal: signal}
}

func (r *rig) tryAnswer(to stepkey.Address, value string) (string, error) {
	run := r.open()
	told, err := run.Answer(to, &v1.Value{Payload: []byte(value)})
	r.apply(run)
	return fate(told), err
}

func (r *rig) answer(to stepkey.Address, value string) string {
	r.Helper()
	told, err := r.tryAnswer(to, value)
	require.NoError(r, err)
	return told
}

func fate(told *v1.SignalTaskResponse) (words string) {
	if told.GetAlreadySent() {
		words = "again "
	}
	switch {
	case told.GetLate():
		return words + "late"
	case told.GetContested():
		return words + "contested"
	case told.GetReceived():
		return words + "received"
	}
	return words + "kept"
}

func (r *rig) described() *v1.Run {
	run, _, err := journal.Describe(r.site, &r.task)
	require.NoError(r, err)
	return run
}

func TestSignal_thatIsLateGoesAtAContinuation(t *testing.T) {
	for _, signals := range [][]string{{"approve"}, {"reject", "approve"}} {
		r := newRig(t)
		r.waitFor("decision", signals...)
		r.timeOut()
		require.Equal(t, "late", fate(r.signal("approve", "true")))
		require.Equal(t, "again late", fate(r.signal("approve", "true")))
		require.Equal(t, "kept", fate(r.signal("early", "1")))
		require.Contains(t, r.continueAsNew(), `too late for their waits: ["approve"]`)
		require.Len(t, r.described().GetWorkerWarnings(), 1)
		require.Equal(t, waiting, r.waitFor("decision", signals...).GetState())
		require.Equal(t, "early", r.waitFor("early", "early").GetSignal())
	}
}

func TestSignal_outlastsAContinuationThatHasEndedItsWait(t *testing.T) {
	for _, goesOn := range []bool{false, true} {
		r := newRig(t)
		r.waitFor("plan", "plan")
		r.readEvent("moved")
		require.Empty(t, r.refusalOfEvent("1"))
		r.signal("plan", "1")
		r.record(secondVersion(&journal.Record{Name: "plan", Type: v1.StepType_STEP_TYPE_RECEIVE, Abandoned: true}))
		want := completed
		if goesOn {
			r.record(secondVersion(success("reply", "1")))
			want = waiting
		}
		require.Contains(t, r.continueAsNew(), `["plan"]`)
		require.Equal(t, want, r.waitFor("plan", "plan").GetState())
	}
}

func TestSignal_thatIsLateReachesTheNextWaitOfAReminderLoop(t *testing.T) {
	r := newRig(t)
	r.waitFor("remind 0", "approve")
	r.timeOut()
	require.Equal(t, "late", fate(r.signal("approve", "true")))
	require.Equal(t, "approve", r.waitFor("remind 1", "approve").GetSignal())
	require.Equal(t, "again received", fate(r.signal("approve", "true")))
	require.Empty(t, r.continueAsNew())
}

// race begins a wait for a signal, and a sleep that ends first while the task is suspended.
func (r *rig) race(rivals ...string) {
	approve := secondVersion(receive("approve"))
	approve.Rivals = rivals
	r.record(approve)
	r.record(secondVersion(&journal.Record{Name: "deadline", Type: v1.StepType_STEP_TYPE_SLEEP, Wait: durationpb.New(1), SuspendAfter: new(int32(0))}))
	r.suspend()
	r.site.Time++
	r.site.Wall += timeout
}

func TestSignal_hasLostARaceThatNoWorkerHasSeen(t *testing.T) {
	for name, send := range map[string]func(*rig) string{
		"by name":    func(r *rig) string { return fate(r.signal("approve", "true")) },
		"by address": func(r *rig) string { return r.answer(r.address(0, "approve", "approve"), "true") },
	} {
		t.Run(name, func(t *testing.T) {
			declared := newRig(t)
			declared.race("deadline")
			require.Equal(t, "late", send(declared))
			require.Equal(t, []v1.StepState{v1.StepState_STEP_STATE_ABANDONED, completed}, declared.states())
			require.True(t, declared.last.Resume)

			r := newRig(t)
			r.race()
			require.Equal(t, "contested", send(r))
			r.attempt(1)
			r.record(secondVersion(&journal.Record{Name: "approve", Type: v1.StepType_STEP_TYPE_RECEIVE, Abandoned: true}))
			require.Equal(t, "again late", send(r))
			require.Contains(t, r.continueAsNew(), "approve")
			require.Equal(t, waiting, r.waitFor("approve", "approve").GetState())
		})
	}
}

func TestSignal_thatALoserOfAnUndeclaredRaceHasReceivedGoesAtAContinuation(t *testing.T) {
	r := newRig(t)
	r.race()
	r.attempt(1)
	r.record(secondVersion(&journal.Record{SuspendAfter: new(int32(1))}))
	r.site.Wall += timeout
	require.Equal(t, "contested", fate(r.signal("approve", "true")))
	r.site.Wall += timeout
	r.record(secondVersion(success("tell expired", "1")))
	r.record(secondVersion(&journal.Record{Name: "approve", Type: v1.StepType_STEP_TYPE_RECEIVE, Abandoned: true}))
	require.Contains(t, r.continueAsNew(), "discarded")
	require.Equal(t, waiting, r.waitFor("approve", "approve").GetState())
	require.Equal(t, "received", fate(r.signal("approve", "false")))
}

func TestSignal_isContestedByAStepThatEndsBesideItsWait(t *testing.T) {
	r := newRig(t)
	r.waitFor("approve", "approve")
	r.record(secondVersion(success("decide alone", "1")))
	require.Equal(t, "contested", fate(r.signal("approve", "true")))
}

func TestSignal_byNameAndAnAnswerAreReceivedInTheirOrder(t *testing.T) {
	r := newRig(t)
	r.signal("approve", "false")
	r.answer(r.address(0, "approve", "approve"), "true")
	require.Equal(t, "false", string(r.waitFor("approve", "approve").GetValue().GetPayload()))
	require.Contains(t, r.described().GetWorkerWarnings()[0], "both an answer and a signal")
	require.Equal(t, "again late", r.answer(r.address(0, "approve", "approve"), "true"))
}

func TestSignal_storesNothingNewBelowLevel6(t *testing.T) {
	r := newRig(t)
	r.site.Level = feature.Fifth
	r.race()
	require.Equal(t, "received", fate(r.signal("approve", "true")))
	r.attempt(1)
	r.record(secondVersion(&journal.Record{Name: "approve", Type: v1.StepType_STEP_TYPE_RECEIVE, Abandoned: true}))
	require.NotEmpty(t, r.continueAsNew())
	require.Empty(t, r.described().GetWorkerWarnings())
}

func TestAnswer_reachesOnlyItsOwnWait(t *testing.T) {
	r := newRig(t)
	first, second := r.address(0, "turn 0", "approve"), r.address(0, "turn 1", "approve")
	require.Equal(t, "kept", r.answer(second, "early"))
	require.Equal(t, waiting, r.waitFor("turn 0", "approve", "reject").GetState())
	require.Equal(t, "received", r.answer(first, "yes"))
	require.Equal(t, "again received", r.answer(first, "yes"))
	_, err := r.tryAnswer(r.address(0, "turn 0", "reject"), "yes")
	require.Equal(t, reason.SignalExists, reason.Of(err))
	require.Equal(t, "early", string(r.waitFor("turn 1", "approve").GetValue().GetPayload()))
	require.Equal(t, waiting, r.waitFor("turn 2", "approve").GetState())
	r.timeOut()
	require.Equal(t, "late", r.answer(r.address(0, "turn 2", "approve"), "yes"))
	require.Equal(t, waiting, r.waitFor("turn 3", "approve").GetState())

	require.Empty(t, r.continueAsNew())
	require.Zero(t, r.described().GetSteps())
	r.waitFor("turn 0", "approve")
	r.waitFor("turn 2", "approve")
	require.Equal(t, "again kept", r.answer(first, "yes"), "a sender that has lost the response must not hear that it was late")
	_, err = r.tryAnswer(first, "no")
	require.Equal(t, reason.SignalExists, reason.Of(err))
	require.Equal(t, "late", r.answer(r.address(0, "turn 2", "approve"), "yes"))
	require.Equal(t, []v1.StepState{waiting, waiting}, r.states())
	require.Equal(t, "received", r.answer(r.address(1, "turn 0", "approve"), "yes"))
}

func TestRedriveFrom_anEarlierStepEndsAnswersAndWarnsOfTheSignalsThatStay(t *testing.T) {
	r := newRig(t)
	old := r.address(0, "approve", "approve")
	r.record(secondVersion(success("plan", "refund 5")))
	r.waitFor("approve", "approve")
	require.Equal(t, "received", r.answer(old, "yes"))
	r.signal("paid", "1")
	r.signal("early", "1")
	r.waitFor("paid", "paid")
	r.task.State = rows.StoredDead
	run := r.open()
	told, err := run.RedriveFrom("plan", "")
	require.NoError(t, err)
	r.apply(run)
	require.Regexp(t, `kept the signals \["paid"\].*voided the answers to \["approve"\]`, told.GetWarnings())
	require.Equal(t, told.GetWarnings(), r.described().GetWorkerWarnings())
	r.attempt(1)
	r.record(secondVersion(success("plan", "refund 5000")))
	require.Equal(t, waiting, r.waitFor("approve", "approve").GetState())
	require.Equal(t, "again late", r.answer(old, "yes"))
}

func TestAnswer_whoseWaitNeverBeginsShowsOnTheEndedTask(t *testing.T) {
	r := newRig(t)
	require.Equal(t, "kept", r.answer(r.address(0, "typo", "typo"), "yes"))
	require.Empty(t, r.described().GetWorkerWarnings())
	r.task.Gone = true
	require.Equal(t, []string{`no wait has received the answers to ["typo"]`}, r.described().GetWorkerWarnings())
}

func TestAnswer_findsARenamedWait(t *testing.T) {
	r := newRig(t)
	renamed := secondVersion(receive("confirm", "approve"))
	renamed.FormerName = "approve"
	require.Equal(t, "approve", r.record(renamed).GetFormerName())
	require.Equal(t, "received", r.answer(r.address(0, "approve", "approve"), "yes"))
}

func TestAnswer_toSomethingElseThanItsWaitIsNeverSilent(t *testing.T) {
	r := newRig(t)
	r.record(secondVersion(success("charge", "1")))
	r.waitFor("open", "approve")
	for _, to := range []stepkey.Address{r.address(0, "charge", "charge"), r.address(0, "open", "open")} {
		_, err := r.tryAnswer(to, "yes")
		require.Equal(t, reason.InvalidStep, reason.Of(err))
	}
	require.Equal(t, "kept", r.answer(r.address(0, "next", "next"), "yes"))
	require.Equal(t, waiting, r.waitFor("next", "approve").GetState())
	require.Contains(t, r.described().GetWorkerWarnings()[0], `"next" does not wait for`)
	require.Equal(t, "received", r.answer(r.address(0, "next", "approve"), "yes"))
}
