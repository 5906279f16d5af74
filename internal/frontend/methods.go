package frontend

// method numbers the calls; it indexes what is kept per call.
type method int

const (
	mAddTasks method = iota
	mPollTasks
	mCompleteTasks
	mFailTasks
	mExtendLeases
	mReleaseTasks
	mPollCalls
	mAnswerCalls
	mGetTask
	mRescheduleTask
	mCancelTask
	mCloseBatch
	mListTasks
	mExplainTask
	mCreateQueue
	mUpdateQueue
	mDeleteQueue
	mListQueues
	mDescribeQueue
	mPauseQueue
	mResumeQueue
	mPurgeQueue
	mListDeadTasks
	mRedriveDeadTasks
	mEndWorkerPolls
	mCall
	mListErrorGroups
	mUpdateErrorGroup
	mPutSchedule
	mGetSchedule
	mListSchedules
	mPauseSchedule
	mResumeSchedule
	mRunSchedule
	mDeleteSchedule
	mUpdateTasks
	mGetOperation
	mListOperations
	mStopOperation
	mExplainQueue
	mGetQueueHistory
	mListQueueHistories
	mCreateNamespace
	mUpdateNamespace
	mDescribeNamespace
	mListNamespaces
	mDeleteNamespace
	mGetServerInfo
	methodCount
)

var methodNames = [methodCount]string{
	"AddTasks", "PollTasks", "CompleteTasks", "FailTasks", "ExtendLeases", "ReleaseTasks",
	"PollCalls", "AnswerCalls", "GetTask", "RescheduleTask", "CancelTask", "CloseBatch",
	"ListTasks",
	"ExplainTask",
	"CreateQueue", "UpdateQueue", "DeleteQueue", "ListQueues", "DescribeQueue", "PauseQueue", "ResumeQueue",
	"PurgeQueue", "ListDeadTasks", "RedriveDeadTasks", "EndWorkerPolls", "Call",
	"ListErrorGroups", "UpdateErrorGroup",
	"PutSchedule", "GetSchedule", "ListSchedules", "PauseSchedule", "ResumeSchedule", "RunSchedule", "DeleteSchedule",
	"UpdateTasks", "GetOperation", "ListOperations", "StopOperation",
	"ExplainQueue", "GetQueueHistory", "ListQueueHistories",
	"CreateNamespace", "UpdateNamespace", "DescribeNamespace", "ListNamespaces", "DeleteNamespace",
	"GetServerInfo",
}
