package journal_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// refusalOfEvent sends a message, and returns why it is refused.
func (r *rig) refusalOfEvent(id string) string {
	run := r.open()
	_, err := run.Send("event", id, nil)
	r.apply(run)
	return reason.Of(err)
}

func (r *rig) tryFinish(name string) bool {
	return r.record(secondVersion(&journal.Record{Name: name, Type: v1.StepType_STEP_TYPE_FINISH})).GetSignal() == ""
}

func (r *rig) readEvent(name string) *v1.Step {
	record := secondVersion(receive(name, "event"))
	record.Type = v1.StepType_STEP_TYPE_NEXT_MESSAGE
	return r.record(record)
}

func TestFinish_refusesMessagesOnceAllAreRead(t *testing.T) {
	r := newRig(t)
	require.Empty(t, r.refusalOfEvent("1"))
	require.False(t, r.tryFinish("first"))
	require.Equal(t, "event", r.readEvent("read").GetSignal())
	require.False(t, r.tryFinish("first"), "a replay gets the recorded outcome")
	require.True(t, r.tryFinish("second"))
	require.Equal(t, reason.TaskFinishing, r.refusalOfEvent("2"))
	require.Empty(t, r.refusalOfEvent("1"), "a repeated message has been read")
}

func TestFinish_endsWhenTheTaskGoesOn(t *testing.T) {
	for name, goOn := range map[string]func(*rig){
		"with a wait for a message": func(r *rig) { r.readEvent("read") },
		"as new":                    func(r *rig) { r.continueAsNew() },
		"from an earlier step": func(r *rig) {
			r.task.State = rows.StoredDead
			run := r.open()
			_, err := run.RedriveFrom("mail", "")
			require.NoError(r, err)
			r.apply(run)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.record(secondVersion(success("mail", "1")))
			require.True(t, r.tryFinish("finish"))
			goOn(r)
			require.Empty(t, r.refusalOfEvent("1"))
		})
	}
}

func TestWarnings_areKeptOnceEachAndWithinLimits(t *testing.T) {
	r := newRig(t)
	for i := range 2 * api.MaxRunWarnings {
		text := fmt.Sprint(i, "\n", strings.Repeat("x", 1000))
		r.record(secondVersion(&journal.Record{Warnings: []string{text, text}}))
	}
	require.False(t, r.task.Constraints.Has(rows.FlagSteps), "a warning does not keep a task in its queue")
	r.continueAsNew()
	kept := r.described().GetWorkerWarnings()
	require.Len(t, kept, api.MaxRunWarnings)
	require.Regexp(t, "^10 x", kept[0])
	require.LessOrEqual(t, len(kept[0]), api.MaxRunWarningBytes)
}
