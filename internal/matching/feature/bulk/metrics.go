package bulk

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

// operationMetrics count operations by their action, so the number of series is fixed. Dry runs are left out.
type operationMetrics struct {
	running                  *prometheus.GaugeVec
	ended, changed, problems *prometheus.CounterVec
}

func newOperationMetrics(n *background.Node) operationMetrics {
	m := operationMetrics{
		running: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "switchyard_matching_operations_running",
			Help: "Operations that have not ended, on the node that owns the root of their queue."}, []string{"action"}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_operations_ended_total",
			Help: "Operations that have ended, by state: done, stopped, failed."}, []string{"action", "state"}),
		changed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_operation_tasks_total",
			Help: "Tasks that operations have changed in the partitions of this node."}, []string{"action"}),
		problems: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_operation_problems_total",
			Help: "Times that an operation was held up, for example by a full destination, and had to try again."}, []string{"action"}),
	}
	n.Collectors = append(n.Collectors, m.running, m.ended, m.changed, m.problems)
	// An alert on an increase would miss the first failure if its series began with it.
	for action := v1.TaskAction_TASK_ACTION_CANCEL; action <= v1.TaskAction_TASK_ACTION_RELEASE; action++ {
		label := actionLabel(action)
		m.running.WithLabelValues(label)
		m.changed.WithLabelValues(label)
		m.problems.WithLabelValues(label)
		for state := v1.Operation_STATE_DONE; state <= v1.Operation_STATE_FAILED; state++ {
			m.ended.WithLabelValues(label, stateLabel(state))
		}
	}
	return m
}

func actionLabel(a v1.TaskAction) string {
	return strings.ToLower(strings.TrimPrefix(a.String(), "TASK_ACTION_"))
}

func stateLabel(s v1.Operation_State) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STATE_"))
}

// enter counts an operation as running here, until the result is called.
func (m operationMetrics) enter(op *v1.Operation) (leave func()) {
	if op.GetRequest().GetDryRun() {
		return func() {}
	}
	g := m.running.WithLabelValues(actionLabel(op.GetRequest().GetAction()))
	g.Inc()
	return g.Dec
}

// stored counts what a round has made of an operation.
func (m operationMetrics) stored(op *v1.Operation) {
	switch action := actionLabel(op.GetRequest().GetAction()); {
	case op.GetRequest().GetDryRun():
	case op.GetEndedAt() != nil:
		m.ended.WithLabelValues(action, stateLabel(op.GetState())).Inc()
	case op.GetProblem() != "":
		m.problems.WithLabelValues(action).Inc()
	}
}
