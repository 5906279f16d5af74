package warnings

import (
	"fmt"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// usualKeepResult is the least time for which results stay by default.
const usualKeepResult = time.Hour

// shortened warns of what a longer retention has kept. The time of a task is fixed when it ends, so this holds until the last of them goes.
func (l *list) shortened(c *v1.QueueConfig, facts Facts) {
	if facts.Previous == nil {
		return
	}
	before := &v1.QueueConfig{KeepCompleted: c.KeepCompleted, KeepResult: c.KeepResult}
	if slices.Contains(facts.Changed, "keep_completed") {
		before.KeepCompleted = facts.Previous.KeepCompleted
	}
	if slices.Contains(facts.Changed, "keep_result") {
		before.KeepResult = facts.Previous.KeepResult
	}
	tasksBefore, resultsBefore := retentions(before, facts)
	tasks, results := retentions(c, facts)
	const format = "is shorter only for tasks that end after the change. %s that had already ended keep their longer time. To erase %s, run: %s"
	switch {
	case tasks < tasksBefore && facts.SinceChange < tasksBefore:
		l.add("keep_completed", format, "Tasks", "them", eraseCommand(facts, tasks))
	case results < resultsBefore && facts.SinceChange < resultsBefore && slices.Contains(facts.Changed, "keep_result"):
		l.add("keep_result", format, "The results of tasks", "those tasks with their results", eraseCommand(facts, results))
	}
}

// retentions returns for how long tasks and results are kept.
func retentions(c *v1.QueueConfig, facts Facts) (tasks, results time.Duration) {
	tasks = facts.KeepCompleted
	if c.KeepCompleted != nil {
		tasks = c.KeepCompleted.AsDuration()
	}
	if c.KeepResult != nil {
		return tasks, c.KeepResult.AsDuration()
	}
	return tasks, max(tasks, usualKeepResult)
}

func eraseCommand(facts Facts, age time.Duration) string {
	flags := []string{"--history-only", "--state", "ended"}
	if age > 0 {
		flags = []string{"--history-only", "--older-than", span(age)}
	}
	return text.Command(facts.Namespace, "task erase", []string{facts.Queue}, flags...)
}

// span writes a duration exactly, in a form that flags accept.
func span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return d.String()
}
