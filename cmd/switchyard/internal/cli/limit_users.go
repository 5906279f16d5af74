package cli

import v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"

// LimitUserView is the JSON of a fairness key that uses a limit.
type LimitUserView struct {
	Queue          string  `json:"queue"`
	FairnessKey    string  `json:"fairness_key"`
	Share          float64 `json:"share"`
	TasksPerSecond float64 `json:"tasks_per_second"`
	MostPerSecond  float64 `json:"most_per_second,omitempty"`
	Priority       int32   `json:"priority,omitempty"`
	Waiting        bool    `json:"waiting"`
}

// ViewLimitUser converts one.
func ViewLimitUser(u *v1.LimitUser) LimitUserView {
	return LimitUserView{
		Queue: u.GetQueue(), FairnessKey: u.GetFairnessKey(), Share: u.GetShare(), TasksPerSecond: u.GetTasksPerSecond(),
		MostPerSecond: u.GetMostPerSecond(), Priority: u.GetPriority(), Waiting: u.GetWaiting(),
	}
}
