package console

import "github.com/switchyard-dev/switchyard/internal/access"

// handler answers a request. An error becomes the page that explains it.
type handler func(*request) (*view, error)

// route is what a path below Root does.
type route struct {
	// tab is the path of the tab that is marked on its pages.
	tab string
	// get must change nothing.
	get handler
	// post is no handler, so that no change can get around what answer does for all of them.
	post *change
	// setCookies takes the place of post for the forms that only concern the browser and its session.
	setCookies handler
	// public routes need nobody to be signed in.
	public bool
}

func routes() map[string]route {
	return map[string]route{
		"login":          {get: loginPage, setCookies: signIn, public: true},
		"login/oidc":     {get: beginOIDC, public: true},
		"login/callback": {get: finishOIDC, public: true},
		"logout":         {setCookies: signOut},
		"dismiss":        {setCookies: dismissOperation},
		"theme":          {setCookies: setTheme},

		"":               {get: overviewPage},
		"start":          {get: startPage},
		"queues":         {tab: "queues", get: queuesPage},
		"queue":          {tab: "queues", get: queuePage},
		"queue/new":      {tab: "queues", get: newQueuePage, post: &change{askNewQueue, createQueue}},
		"queue/settings": {tab: "queues", get: settingsPage, post: &change{askSettings, updateQueue}},
		"queue/undo":     confirmed("queues", askUndo, undoSettings),
		"queue/pause":    confirmed("queues", askPause, pauseQueue),
		"queue/resume":   confirmed("queues", askResume, resumeQueue),
		"queue/purge":    confirmed("queues", askPurge, purgeQueue),
		"queue/delete":   confirmed("queues", askDelete, deleteQueue),

		"tasks":          {tab: "tasks", get: tasksPage},
		"tasks/change":   taskChangeRoute(),
		"operation/stop": pressed("tasks", stopOperation),
		"task":           {tab: "tasks", get: taskPage},
		"add":            entered("tasks", askNewTask, addTask),
		"task/run":       confirmed("tasks", askRunTask, runTask),
		"task/redrive":   confirmed("tasks", askRedriveTask, redriveTask),
		"task/cancel":    confirmed("tasks", askCancelTask, cancelTask),
		"dead":           {tab: "dead", get: deadPage},
		"dead/mark":      pressed("dead", markError),

		"schedules":       {tab: "schedules", get: schedulesPage},
		"schedule/new":    entered("schedules", askNewSchedule, createSchedule),
		"schedule/edit":   entered("schedules", askEditSchedule, editSchedule),
		"schedule/run":    confirmed("schedules", askRunSchedule, runSchedule),
		"schedule/pause":  confirmed("schedules", askPauseSchedule, pauseSchedule),
		"schedule/resume": confirmed("schedules", askResumeSchedule, resumeSchedule),
		"schedule/delete": confirmed("schedules", askDeleteSchedule, deleteSchedule),

		"workers":             {tab: "workers", get: workersPage},
		"worker/end":          confirmed("workers", askEndPolls, endPolls),
		"cluster":             {tab: "cluster", get: clusterPage},
		"cluster/check":       confirmed("cluster", askCheckStore, checkStore),
		"cluster/rebalancing": confirmed("cluster", askRebalancing, setRebalancing),
		"access":              {tab: "access", get: accessPage},
		"key/new":             entered("access", askNewKey, createKey),
		"key/revoke":          confirmed("access", askRevokeKey, revokeKey),
	}
}

// tabs are the navigation. A tab is shown to those who have its right.
var tabs = []struct {
	path, name, key string
	right           access.Right
}{
	{"", "Overview", "o", access.Read},
	{"queues", "Queues", "q", access.Read},
	{"tasks", "Tasks", "t", access.Read},
	{"dead", "Dead tasks", "d", access.Read},
	{"schedules", "Schedules", "s", access.Read},
	{"workers", "Workers", "w", access.Read},
	{"cluster", "Cluster", "c", access.Operate},
	{"access", "Access", "a", access.Admin},
}
