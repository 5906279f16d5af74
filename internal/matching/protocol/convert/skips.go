package convert

import (
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// skipTexts has, for each reason to skip a task, its description, its remedy, and the actions that can have it. Only the
// counts are stored.
var skipTexts = [...]struct {
	description, remedy string
	actions             []v1.TaskAction
}{
	v1.Skip_REASON_LEASED: {"leased by a worker", "Wait for the leases to end, or release the tasks first.",
		[]v1.TaskAction{doRedrive, doRunNow, doDelay, doSetPriority, doMove, doDrop}},
	v1.Skip_REASON_NOT_LEASED: {"not leased", "", []v1.TaskAction{doRelease}},
	v1.Skip_REASON_DEAD:       {"dead", "Redrive dead tasks to run them again.", []v1.TaskAction{doRunNow, doDelay}},
	v1.Skip_REASON_NOT_DEAD:   {"not dead", "To retry a task early, run it now instead.", []v1.TaskAction{doRedrive}},
	v1.Skip_REASON_DEAD_LETTER: {"dead letters", "They count as dead. To run them again, move them back to their queue.",
		[]v1.TaskAction{doRedrive, doRunNow, doDrop}},
	v1.Skip_REASON_NOT_DELAYED:  {"not waiting for a delay or a retry", "", []v1.TaskAction{doRunNow}},
	v1.Skip_REASON_STARTS_LATER: {"starting after the new time anyway", "", []v1.TaskAction{doDelay}},
	v1.Skip_REASON_WOULD_EXPIRE: {"limited by a time to live", "They, or a later task of their group, would expire before starting.",
		[]v1.TaskAction{doDelay, doMove}},
	v1.Skip_REASON_SAME_PRIORITY: {"already at this priority", "", []v1.TaskAction{doSetPriority}},
	v1.Skip_REASON_STICKY:        {"in a sticky queue", "", []v1.TaskAction{doMove}},
	v1.Skip_REASON_LINKED: {"linked by a dependency, by steps or to a caller", "A move would cut the link, so run or cancel such tasks in their own queue.",
		[]v1.TaskAction{doMove}},
	v1.Skip_REASON_DEPENDENCY_FAILED: {"dead because a dependency failed", "Such tasks would run without it. To move them anyway, give their IDs or include failed dependents.",
		[]v1.TaskAction{doMove}},
	v1.Skip_REASON_SUSPENDED:    {"suspended at a step", "To move the end of a sleep or the timeout of a wait, give the IDs of the tasks.", nil},
	v1.Skip_REASON_HANDLED:      {"handled by a caller or a failure handler", "Running them again could contradict that, for example by shipping a refunded order.", nil},
	v1.Skip_REASON_STARTED:      {"in a run that has started", "Removing them would leave their work half done.", nil},
	v1.Skip_REASON_NO_SUCH_STEP: {"without that step", "", nil},
}

const (
	doRedrive     = v1.TaskAction_TASK_ACTION_REDRIVE
	doRunNow      = v1.TaskAction_TASK_ACTION_RUN_NOW
	doDelay       = v1.TaskAction_TASK_ACTION_DELAY
	doSetPriority = v1.TaskAction_TASK_ACTION_SET_PRIORITY
	doMove        = v1.TaskAction_TASK_ACTION_MOVE
	doDrop        = v1.TaskAction_TASK_ACTION_DROP
	doRelease     = v1.TaskAction_TASK_ACTION_RELEASE
)

// SumSkips adds up the skipped tasks of an operation's parts, by reason.
func SumSkips(parts []*v1.OperationPart) (skips []*v1.Skip) {
	for why := range skipTexts {
		sum := &v1.Skip{Reason: v1.Skip_Reason(why)}
		for _, p := range parts {
			if why < len(p.GetSkips()) {
				sum.Count += p.GetSkips()[why]
			}
		}
		if sum.Count > 0 {
			skips = append(skips, sum)
		}
	}
	return skips
}

// describeSkips adds the texts to the stored counts, and an entry for the tasks whose reason was not recorded.
func describeSkips(op *v1.Operation) {
	rest := op.GetSkipped()
	for _, s := range op.GetSkips() {
		if rest -= s.Count; uint(s.Reason) < uint(len(skipTexts)) {
			s.Description, s.Remedy = skipTexts[s.Reason].description, skipTexts[s.Reason].remedy
		}
	}
	if rest <= 0 {
		return
	}
	var possible []string
	for _, t := range skipTexts {
		if slices.Contains(t.actions, op.GetRequest().GetAction()) {
			possible = append(possible, t.description)
		}
	}
	op.Skips = append(op.Skips, &v1.Skip{Count: rest, Description: strings.Join(possible, ", or ")})
}

// Skipped returns how many tasks an operation has skipped for a reason.
func Skipped(op *v1.Operation, why v1.Skip_Reason) int64 {
	for _, s := range op.GetSkips() {
		if s.GetReason() == why {
			return s.GetCount()
		}
	}
	return 0
}
