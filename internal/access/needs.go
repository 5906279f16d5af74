package access

import (
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Scope says to what a method needs its right.
type Scope int

// Scopes of methods.
const (
	// ToQueue: the queue that the request names.
	ToQueue Scope = iota
	// ToNamespace: at least one queue of the namespace that the request names.
	ToNamespace
	// ToCluster: the cluster.
	ToCluster
	// ToNothing: it needs no right, only a valid credential.
	ToNothing
)

// Need is what a method needs.
type Need struct {
	Right Right
	Scope Scope
}

// Needs has every method that clients and operators can call, by its full name.
var Needs = map[string]Need{
	v1.TaskService_AddTasks_FullMethodName:       {Add, ToQueue},
	v1.TaskService_PollTasks_FullMethodName:      {Work, ToQueue},
	v1.TaskService_CompleteTasks_FullMethodName:  {Work, ToQueue},
	v1.TaskService_FailTasks_FullMethodName:      {Work, ToQueue},
	v1.TaskService_ExtendLeases_FullMethodName:   {Work, ToQueue},
	v1.TaskService_ReleaseTasks_FullMethodName:   {Work, ToQueue},
	v1.TaskService_GetTask_FullMethodName:        {Read, ToQueue},
	v1.TaskService_ListTasks_FullMethodName:      {Read, ToQueue},
	v1.TaskService_ExplainTask_FullMethodName:    {Read, ToQueue},
	v1.TaskService_RescheduleTask_FullMethodName: {Manage, ToQueue},
	v1.TaskService_CancelTask_FullMethodName:     {Manage, ToQueue},
	v1.TaskService_CloseBatch_FullMethodName:     {Add, ToQueue},

	v1.CallService_Call_FullMethodName:        {Add, ToQueue},
	v1.CallService_PollCalls_FullMethodName:   {Work, ToQueue},
	v1.CallService_AnswerCalls_FullMethodName: {Work, ToQueue},

	v1.QueueService_CreateQueue_FullMethodName:      {Manage, ToQueue},
	v1.QueueService_UpdateQueue_FullMethodName:      {Manage, ToQueue},
	v1.QueueService_DeleteQueue_FullMethodName:      {Manage, ToQueue},
	v1.QueueService_ListQueues_FullMethodName:       {Read, ToNamespace},
	v1.QueueService_DescribeQueue_FullMethodName:    {Read, ToQueue},
	v1.QueueService_PauseQueue_FullMethodName:       {Manage, ToQueue},
	v1.QueueService_ResumeQueue_FullMethodName:      {Manage, ToQueue},
	v1.QueueService_PurgeQueue_FullMethodName:       {Manage, ToQueue},
	v1.QueueService_ListDeadTasks_FullMethodName:    {Read, ToQueue},
	v1.QueueService_RedriveDeadTasks_FullMethodName: {Manage, ToQueue},
	v1.QueueService_ListErrorGroups_FullMethodName:  {Read, ToQueue},
	v1.QueueService_UpdateErrorGroup_FullMethodName: {Manage, ToQueue},
	v1.QueueService_EndWorkerPolls_FullMethodName:   {Manage, ToQueue},

	v1.QueueService_ExplainQueue_FullMethodName:       {Read, ToQueue},
	v1.QueueService_GetQueueHistory_FullMethodName:    {Read, ToQueue},
	v1.QueueService_ListQueueHistories_FullMethodName: {Read, ToNamespace},

	// The frontend also asks for Add to put a schedule, and for Read on the queue if a list names one.
	v1.ScheduleService_PutSchedule_FullMethodName:    {Manage, ToQueue},
	v1.ScheduleService_GetSchedule_FullMethodName:    {Read, ToQueue},
	v1.ScheduleService_ListSchedules_FullMethodName:  {Read, ToNamespace},
	v1.ScheduleService_PauseSchedule_FullMethodName:  {Manage, ToQueue},
	v1.ScheduleService_ResumeSchedule_FullMethodName: {Manage, ToQueue},
	v1.ScheduleService_RunSchedule_FullMethodName:    {Manage, ToQueue},
	v1.ScheduleService_DeleteSchedule_FullMethodName: {Manage, ToQueue},

	// A list of operations that names a queue needs Read on that. To get one, Manage will also do.
	v1.QueueService_UpdateTasks_FullMethodName:    {Manage, ToQueue},
	v1.QueueService_GetOperation_FullMethodName:   {Read, ToQueue},
	v1.QueueService_ListOperations_FullMethodName: {Read, ToNamespace},
	v1.QueueService_StopOperation_FullMethodName:  {Manage, ToQueue},

	// No right within a namespace is enough to change its quotas.
	v1.NamespaceService_CreateNamespace_FullMethodName:   {Admin, ToCluster},
	v1.NamespaceService_UpdateNamespace_FullMethodName:   {Admin, ToCluster},
	v1.NamespaceService_DeleteNamespace_FullMethodName:   {Admin, ToCluster},
	v1.NamespaceService_ListNamespaces_FullMethodName:    {Operate, ToCluster},
	v1.NamespaceService_DescribeNamespace_FullMethodName: {Read, ToNamespace},

	v1.ClusterService_DescribeCluster_FullMethodName:     {Operate, ToCluster},
	v1.ClusterService_DescribeStore_FullMethodName:       {Operate, ToCluster},
	v1.ClusterService_DescribeBuckets_FullMethodName:     {Operate, ToCluster},
	v1.ClusterService_LocateKey_FullMethodName:           {Operate, ToCluster},
	v1.ClusterService_DescribeRebalancing_FullMethodName: {Operate, ToCluster},
	v1.ClusterService_DescribeBucketSplit_FullMethodName: {Operate, ToCluster},
	v1.ClusterService_CheckStore_FullMethodName:          {Operate, ToCluster},

	v1.ClusterService_BootstrapCluster_FullMethodName:  {Admin, ToCluster},
	v1.ClusterService_AddReplicaSet_FullMethodName:     {Admin, ToCluster},
	v1.ClusterService_RemoveReplicaSet_FullMethodName:  {Admin, ToCluster},
	v1.ClusterService_MoveBuckets_FullMethodName:       {Admin, ToCluster},
	v1.ClusterService_CancelMoves_FullMethodName:       {Admin, ToCluster},
	v1.ClusterService_UpdateBuckets_FullMethodName:     {Admin, ToCluster},
	v1.ClusterService_UpdateReplicaSet_FullMethodName:  {Admin, ToCluster},
	v1.ClusterService_AddReplica_FullMethodName:        {Admin, ToCluster},
	v1.ClusterService_RemoveReplica_FullMethodName:     {Admin, ToCluster},
	v1.ClusterService_ReloadConfig_FullMethodName:      {Admin, ToCluster},
	v1.ClusterService_ChangeMaster_FullMethodName:      {Admin, ToCluster},
	v1.ClusterService_SetRebalancing_FullMethodName:    {Admin, ToCluster},
	v1.ClusterService_StartBucketSplit_FullMethodName:  {Admin, ToCluster},
	v1.ClusterService_FinishBucketSplit_FullMethodName: {Admin, ToCluster},
	// Even a check that changes nothing shows rows, which may contain payloads.
	v1.ClusterService_RepairQueue_FullMethodName: {Admin, ToCluster},
	// Functions read and write any of a program's own rows.
	v1.ClusterService_CallFunction_FullMethodName: {Admin, ToCluster},
	v1.ClusterService_MapFunction_FullMethodName:  {Admin, ToCluster},

	v1.ServerService_GetServerInfo_FullMethodName: {0, ToNothing},

	v1.UpgradeService_DescribeUpgrade_FullMethodName: {Operate, ToCluster},
	v1.UpgradeService_FinishUpgrade_FullMethodName:   {Admin, ToCluster},

	// The former names of the methods that split buckets.
	v1.ClusterService_DescribeDoubling_FullMethodName: {Operate, ToCluster},
	v1.ClusterService_StartDoubling_FullMethodName:    {Admin, ToCluster},
	v1.ClusterService_FinishDoubling_FullMethodName:   {Admin, ToCluster},

	v1.AccessService_CreateKey_FullMethodName: {Admin, ToCluster},
	v1.AccessService_ListKeys_FullMethodName:  {Admin, ToCluster},
	v1.AccessService_RevokeKey_FullMethodName: {Admin, ToCluster},

	v1.AccessService_ListAuditEvents_FullMethodName: {Admin, ToCluster},
}

// Changes reports whether a method, by its short name, changes queues, the cluster or credentials.
// The everyday calls of producers and workers do not count.
func Changes(method string, need Right) bool {
	return need&(Manage|Admin) != 0 && !strings.HasPrefix(method, "List") && !strings.HasPrefix(method, "Describe")
}

// AwaitsKeys reports whether an operator's call, by its short name, must wait until the node has read the keys from the store.
// Creating and diagnosing a store cannot wait for it. Neither can repairing one, but that is allowed only if wasOpen: the node
// remembers that there were no keys. Since that may have changed, it is never enough for access to the keys themselves.
func AwaitsKeys(method string, need Right, wasOpen bool) bool {
	switch method {
	case "BootstrapCluster": // It refuses a store that exists.
		return false
	case "CheckStore": // Its answers are streamed, so they could not be withheld if keys turned up.
		return !wasOpen
	case "CreateKey", "ListKeys", "RevokeKey":
		return true
	}
	return need != Operate && !wasOpen
}
