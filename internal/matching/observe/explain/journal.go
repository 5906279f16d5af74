package explain

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
)

// heedJournal corrects the redrive of a dead task that would repeat an effect, or do nothing.
func heedJournal(dead *v1.Task, r *forecast.Reason, m *forecast.Remedy) {
	switch run := dead.GetRun(); {
	case run.GetUnrecordedStep() != "":
		r.Findings = append(r.Findings, finding.Finding{Cause: finding.StepUnrecorded, Name: run.GetUnrecordedStep()})
	case run.GetStandingFailure() != "":
		r.Findings = append(r.Findings, finding.Finding{Cause: finding.FailureStands, Name: run.GetStandingFailure()})
		m.Remedy = finding.Remedy{Action: finding.RedriveFromStep, Queue: dead.GetQueue(), Task: dead.GetId(), Step: run.GetStandingFailure()}
		only := *m
		only.Action = finding.RetryStep
		r.Remedies = append(r.Remedies, only)
	case run.GetCaughtFailure() != "":
		r.Findings = append(r.Findings, finding.Finding{Cause: finding.FailureCaught, Name: run.GetCaughtFailure()})
		from := *m
		from.Remedy = finding.Remedy{Action: finding.RedriveFromStep, Queue: dead.GetQueue(), Task: dead.GetId(), Step: run.GetCaughtFailure()}
		r.Remedies = append(r.Remedies, from)
	}
}

// journalReasons returns what the journal of a waiting task adds to the reasons for its wait.
func journalReasons(task *v1.Task) (reasons []forecast.Reason) {
	run := task.GetRun()
	if needsNewWorker(task) {
		reasons = append(reasons, forecast.Reason{Cause: forecast.NoWorkerOfKind, Findings: []finding.Finding{{Cause: finding.NeedsNewWorker}}})
	}
	if run.GetWarning() != "" {
		reasons = append(reasons, forecast.Reason{Findings: []finding.Finding{{Cause: finding.JournalNearLimit, Tasks: int64(run.GetSteps() - run.GetUnreadMessages()), Total: int(run.GetBytes() >> 20)}}})
	}
	return reasons
}

func needsNewWorker(task *v1.Task) bool {
	return task.GetRun().GetJournalVersion() > 0 && task.GetState() == v1.TaskState_TASK_STATE_READY
}
