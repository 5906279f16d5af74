package lag

import "github.com/switchyard-dev/switchyard/internal/diagnose/finding"

// manyRetry reports whether more tasks wait for a retry than the odd failures of a healthy queue explain.
func (q *queue) manyRetry() bool {
	return float64(q.Retrying) >= max(enough, notableShare*q.Recent.Completed)
}

func (q *queue) retries() finding.Finding {
	return finding.Finding{Cause: finding.TasksRetrying, Tasks: q.Retrying}
}

// judgeRetries reports the tasks that wait for a retry, if they are not the cause. They are not ready, so no age shows them.
func (q *queue) judgeRetries() {
	if q.manyRetry() && q.Cause != Retrying {
		q.report(q.retries())
	}
}
