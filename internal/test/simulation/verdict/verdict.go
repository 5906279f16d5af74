package verdict

import "time"

// Rule names what a run can break.
type Rule string

// The rules.
const (
	// Safety: the history of the clients cannot be explained.
	Safety Rule = "safety"
	// Liveness: work did not move although a majority could talk.
	Liveness Rule = "liveness"
	// Unsettled: the cluster did not return to normal after the faults.
	Unsettled Rule = "recovery"
	// Limits: a node spun, or used calls or memory without bound.
	Limits Rule = "limits"
	// Exit: a node ended or refused to start although its disk worked.
	Exit Rule = "exit"
	// Crash: the run ended without a result, by a panic for example.
	Crash Rule = "crash"
	// Harness: the simulator could not do its own work.
	Harness Rule = "harness"
)

// Result is the outcome of one run.
type Result struct {
	// Broken is empty if the run has passed.
	Broken Rule   `json:"broken,omitempty"`
	Detail string `json:"detail,omitempty"`

	Simulated time.Duration `json:"simulated"`
	// Turns counts how often the nodes' goroutines were scheduled. It tells whether two runs took the same course.
	Turns int64 `json:"turns"`
	Tasks int   `json:"tasks"`
	// Faults counts those that took effect.
	Faults int `json:"faults"`
	// Stalls has the longest time from a single fault in a calm cluster until a probe had added a task and received it, by the kind of that fault.
	Stalls map[string]time.Duration `json:"stalls,omitempty"`
}

// LogMark begins the lines of a timeline that come from the nodes' logs.
const LogMark = "| "
