package method

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// All has every method that clients and operators can call. It must not be changed.
var All = []*Method{
	{Name: v1.TaskService_AddTasks_FullMethodName, Right: access.Add, Traits: Batch, Redact: None, Action: "add a task to %s"},
	{Name: v1.TaskService_PollTasks_FullMethodName, Right: access.Work, Traits: Batch | Poll | Waits, Redact: forReceiver, Action: "poll %s"},
	{Name: v1.TaskService_CompleteTasks_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.TaskService_FailTasks_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.TaskService_ExtendLeases_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.TaskService_ReleaseTasks_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.TaskService_AbandonPolls_FullMethodName, Right: access.Work, Redact: None},
	{Name: v1.TaskService_ReportProgress_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.TaskService_TakeCost_FullMethodName, Right: access.Work, Traits: Waits, Redact: None},
	{Name: v1.TaskService_CorrectCost_FullMethodName, Right: access.Work, Redact: None},
	{Name: v1.TaskService_WatchLeases_FullMethodName, Right: access.Work, Traits: Batch | Waits, Redact: None},
	// The frontend also accepts Add or Work for AwaitTasks.
	{Name: v1.TaskService_AwaitTasks_FullMethodName, Right: access.Read, Traits: Batch | Waits, Redact: taskContent},
	{Name: v1.TaskService_AddAndAwait_FullMethodName, Right: access.Add, Traits: Waits, Redact: taskContent, Action: "add a task to %s"},
	{Name: v1.TaskService_RerunTask_FullMethodName, Right: access.Manage, Traits: Viewer, Reserve: oneTask, Redact: None, Action: "run a task again in %s"},
	{Name: v1.TaskService_GetTask_FullMethodName, Right: access.Read, Reserve: oneTask, Redact: taskContent},
	{Name: v1.TaskService_ListTasks_FullMethodName, Right: access.Read, Traits: NotDirect, Reserve: taskPage, Redact: taskContent},
	{Name: v1.TaskService_SearchTasks_FullMethodName, Right: access.Read, Scope: ToQueueIfNamed, Traits: NotDirect | Viewer, Reserve: taskPage, Redact: foundContent},
	{Name: v1.TaskService_FindTasks_FullMethodName, Right: access.Read, Scope: ToQueueIfNamed, Traits: NotDirect | Viewer, Reserve: oneTask, Redact: None},
	{Name: v1.TaskService_ExplainTask_FullMethodName, Right: access.Read, Traits: Viewer, Reserve: taskForecast, Redact: errorsOnly},
	{Name: v1.TaskService_RescheduleTask_FullMethodName, Right: access.Manage, Redact: None, Action: "reschedule a task in %s"},
	{Name: v1.TaskService_CancelTask_FullMethodName, Right: access.Manage, Redact: None, Action: "cancel a task in %s"},
	{Name: v1.TaskService_CancelUnique_FullMethodName, Right: access.Manage, Traits: NotDirect | Viewer, Reserve: taskPage, Redact: None, Action: "cancel the tasks of a unique value in %s"},
	{Name: v1.TaskService_CloseBatch_FullMethodName, Right: access.Add, Redact: None},

	{Name: v1.StepService_RecordSteps_FullMethodName, Right: access.Work, Traits: Batch, Redact: forReceiver},
	{Name: v1.StepService_ReadJournal_FullMethodName, Right: access.Work, Reserve: payloadPage, Redact: forReceiver},
	{Name: v1.StepService_ListSteps_FullMethodName, Right: access.Read, Reserve: payloadPage, Redact: stepValues},
	{Name: v1.StepService_SignalTask_FullMethodName, Right: access.Add, Redact: None, Action: "signal a task in %s"},
	{Name: v1.StepService_SendMessage_FullMethodName, Right: access.Add, Redact: None, Action: "send a message to a task in %s"},
	{Name: v1.StepService_ResumeTask_FullMethodName, Right: access.Work, Redact: None},
	{Name: v1.StepService_RedriveFromStep_FullMethodName, Right: access.Manage, Reserve: deadPage, Redact: None, Action: "redrive a task from a step in %s"},
	{Name: v1.StepService_AppendLogs_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.StepService_ReadLog_FullMethodName, Right: access.Payloads, Traits: Waits, Redact: forReceiver},
	{Name: v1.StepService_WriteStreams_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},
	{Name: v1.StepService_ReadStream_FullMethodName, Right: access.Payloads, Traits: Waits, Redact: forReceiver},

	{Name: v1.CallService_Call_FullMethodName, Right: access.Add, Traits: Waits, Redact: forReceiver},
	{Name: v1.CallService_PollCalls_FullMethodName, Right: access.Work, Traits: Batch | Poll | Waits, Redact: forReceiver},
	{Name: v1.CallService_AnswerCalls_FullMethodName, Right: access.Work, Traits: Batch, Redact: None},

	{Name: v1.QueueService_CreateQueue_FullMethodName, Right: access.Manage, Redact: None, Action: "create queue %s"},
	{Name: v1.QueueService_UpdateQueue_FullMethodName, Right: access.Manage, Traits: Viewer, Reserve: fanOut, Redact: None, Action: "change the settings of %s"},
	{Name: v1.QueueService_PlanQueues_FullMethodName, Right: access.Read, Scope: ToNamespace, Traits: Viewer, Reserve: payloadPage, Redact: None},
	{Name: v1.QueueService_DeleteQueue_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "delete queue %s"},
	{Name: v1.QueueService_ListQueues_FullMethodName, Right: access.Read, Scope: ToNamespace, Traits: Viewer, Reserve: queuePage, Redact: queueNames},
	{Name: v1.QueueService_DescribeQueue_FullMethodName, Right: access.Read, Traits: Viewer, Reserve: queueDescription, Redact: None},
	{Name: v1.QueueService_PauseQueue_FullMethodName, Right: access.Manage, Traits: Viewer, Reserve: fanOut, Redact: None, Action: "pause queue %s"},
	{Name: v1.QueueService_HoldQueue_FullMethodName, Right: access.Work, Reserve: fanOut, Redact: None},
	{Name: v1.QueueService_ResumeQueue_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "resume queue %s"},
	{Name: v1.QueueService_PurgeQueue_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "purge queue %s"},
	{Name: v1.QueueService_ListDeadTasks_FullMethodName, Right: access.Read, Reserve: deadPage, Redact: taskContent},
	{Name: v1.QueueService_RedriveDeadTasks_FullMethodName, Right: access.Manage, Reserve: deadPage, Redact: None, Action: "redrive tasks in %s"},
	{Name: v1.QueueService_ListKindStats_FullMethodName, Right: access.Read, Scope: ToQueueIfNamed, Traits: Viewer, Reserve: kindStats, Redact: None},
	{Name: v1.QueueService_ListErrorGroups_FullMethodName, Right: access.Read, Reserve: errorGroups, Redact: errorsOnly},
	{Name: v1.QueueService_UpdateErrorGroup_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "mark an error in %s"},
	{Name: v1.QueueService_EndWorkerPolls_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "end a worker’s polls in %s"},

	{Name: v1.QueueService_ExplainQueue_FullMethodName, Right: access.Read, Reserve: oneHistory, Redact: errorsOnly},
	{Name: v1.QueueService_GetQueueHistory_FullMethodName, Right: access.Read, Reserve: oneHistory, Redact: None},
	{Name: v1.QueueService_ListQueueHistories_FullMethodName, Right: access.Read, Scope: ToNamespace, Traits: Viewer, Reserve: historyPage, Redact: errorsOnly},

	// The frontend also requires Add to put a schedule.
	{Name: v1.ScheduleService_PutSchedule_FullMethodName, Right: access.Manage, Redact: scheduleTasks, Action: "set schedule %s"},
	{Name: v1.ScheduleService_GetSchedule_FullMethodName, Right: access.Read, Reserve: oneSchedule, Redact: scheduleTasks},
	{Name: v1.ScheduleService_ListSchedules_FullMethodName, Right: access.Read, Scope: ToQueueIfNamed, Traits: Viewer, Reserve: payloadPage, Redact: scheduleTasks},
	{Name: v1.ScheduleService_PauseSchedule_FullMethodName, Right: access.Manage, Reserve: oneSchedule, Redact: scheduleTasks, Action: "pause schedule %s"},
	{Name: v1.ScheduleService_ResumeSchedule_FullMethodName, Right: access.Manage, Reserve: oneSchedule, Redact: scheduleTasks, Action: "resume schedule %s"},
	{Name: v1.ScheduleService_RunSchedule_FullMethodName, Right: access.Manage, Reserve: oneSchedule, Redact: None, Action: "run schedule %s"},
	{Name: v1.ScheduleService_DeleteSchedule_FullMethodName, Right: access.Manage, Redact: None, Action: "delete schedule %s"},
	{Name: v1.ScheduleService_PruneSchedules_FullMethodName, Right: access.Manage, Scope: ToNamespace, Traits: Viewer, Reserve: payloadPage, Redact: None, Action: "prune schedules"},

	// The frontend also accepts Manage for GetOperation.
	{Name: v1.QueueService_UpdateTasks_FullMethodName, Right: access.Manage, Traits: Viewer, Reserve: allOperations, Redact: operationFilters, Action: "change tasks in %s"},
	{Name: v1.QueueService_GetOperation_FullMethodName, Right: access.Read, Reserve: fanOut, Redact: operationFilters},
	{Name: v1.QueueService_ListOperations_FullMethodName, Right: access.Read, Scope: ToQueueIfNamed, Traits: Viewer, Reserve: allOperations, Redact: operationFilters},
	{Name: v1.QueueService_StopOperation_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: operationFilters, Action: "stop an operation on %s"},
	// These name no queue, and so need their right on all queues of the namespace.
	{Name: v1.QueueService_EraseTasks_FullMethodName, Right: access.Manage, Traits: Viewer, Reserve: allOperations, Redact: None, Action: "erase tasks"},
	{Name: v1.QueueService_GetErasure_FullMethodName, Right: access.Manage, Reserve: allOperations, Redact: None},
	{Name: v1.QueueService_ListErasures_FullMethodName, Right: access.Manage, Reserve: allOperations, Redact: None},
	{Name: v1.QueueService_StopErasure_FullMethodName, Right: access.Manage, Reserve: fanOut, Redact: None, Action: "stop an erasure"},
	{Name: v1.QueueService_PutLimit_FullMethodName, Right: access.Manage, Reserve: queuePage, Redact: None, Action: "set a limit"},
	{Name: v1.QueueService_GetLimit_FullMethodName, Right: access.Read, Reserve: queuePage, Redact: None},
	{Name: v1.QueueService_ListLimits_FullMethodName, Right: access.Read, Reserve: queuePage, Redact: None},
	{Name: v1.QueueService_DeleteLimit_FullMethodName, Right: access.Manage, Reserve: queuePage, Redact: None, Action: "delete a limit"},
	{Name: v1.QueueService_ResumeLimit_FullMethodName, Right: access.Manage, Reserve: queuePage, Redact: None, Action: "resume a limit"},

	// No right within a namespace is enough to change its quotas.
	{Name: v1.NamespaceService_CreateNamespace_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},
	{Name: v1.NamespaceService_UpdateNamespace_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},
	{Name: v1.NamespaceService_DeleteNamespace_FullMethodName, Right: access.Admin, Scope: ToCluster, Reserve: onePage, Redact: None},
	{Name: v1.NamespaceService_ListNamespaces_FullMethodName, Right: access.Operate, Scope: ToCluster, Reserve: onePage, Redact: None},
	{Name: v1.NamespaceService_DescribeNamespace_FullMethodName, Right: access.Read, Scope: ToNamespace, Reserve: onePage, Redact: namespaceUsage},

	{Name: v1.ClusterService_DescribeCluster_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_DescribeStore_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_DescribeBuckets_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_ListFunctions_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_LocateKey_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_DescribeRebalancing_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_DescribeBucketSplit_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_CheckStore_FullMethodName, Right: access.Operate, Scope: ToCluster, Traits: Streams, Redact: None, Action: "check the store"},

	{Name: v1.ClusterService_BootstrapCluster_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: BeforeKeys, Redact: None, Action: "create the store"},
	{Name: v1.ClusterService_AddReplicaSet_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "add replica set %s"},
	{Name: v1.ClusterService_RemoveReplicaSet_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "remove replica set %s"},
	{Name: v1.ClusterService_MoveBuckets_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "move buckets to %s"},
	{Name: v1.ClusterService_CancelMoves_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "cancel bucket moves"},
	{Name: v1.ClusterService_UpdateBuckets_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "change the state of buckets"},
	{Name: v1.ClusterService_UpdateReplicaSet_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "change replica set %s"},
	{Name: v1.ClusterService_AddReplica_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "add a member to %s"},
	{Name: v1.ClusterService_RemoveReplica_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "remove a member from %s"},
	{Name: v1.ClusterService_ReloadConfig_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "reload the configuration"},
	{Name: v1.ClusterService_TestAlerts_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "send a test alert"},
	{Name: v1.ClusterService_ChangeMaster_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "change the master of %s"},
	{Name: v1.ClusterService_SetPlacement_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "set the placement to %s"},
	{Name: v1.ClusterService_SetRebalancing_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_StartBucketSplit_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "start the bucket split"},
	{Name: v1.ClusterService_FinishBucketSplit_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "finish the bucket split"},
	// Even a check that changes nothing shows rows, which may contain payloads.
	{Name: v1.ClusterService_RepairQueue_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "repair queue %s"},
	// Functions read and write any of a program's own rows.
	{Name: v1.ClusterService_CallFunction_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_MapFunction_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},

	{Name: v1.ServerService_GetServerInfo_FullMethodName, Scope: ToNothing, Redact: None},
	{Name: v1.ServerService_AdvanceClock_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "advance the test clock"},

	{Name: v1.UpgradeService_DescribeUpgrade_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.UpgradeService_FinishUpgrade_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "finish the upgrade"},

	{Name: v1.BackupService_DescribeBackups_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	// A backup has all payloads, and the hashes of all keys.
	{Name: v1.BackupService_CreateBackup_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: Streams | NeedsKeys | Paced, Redact: None, Action: "make a backup"},
	{Name: v1.BackupService_RecordBackup_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "record a backup"},
	{Name: v1.BackupService_RestoreBackup_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: Streams | NeedsKeys, Redact: None, Action: "restore a backup"},
	{Name: v1.BackupService_AbortRestore_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "abort a restore"},
	{Name: v1.BackupService_ResumeRestored_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "resume the restored queues"},
	{Name: v1.BackupService_RestoreTasks_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "restore the tasks of a queue"},

	// The former names of the methods that split buckets.
	{Name: v1.ClusterService_DescribeDoubling_FullMethodName, Right: access.Operate, Scope: ToCluster, Redact: None},
	{Name: v1.ClusterService_StartDoubling_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "start the bucket split"},
	{Name: v1.ClusterService_FinishDoubling_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None, Action: "finish the bucket split"},

	{Name: v1.AccessService_CreateKey_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: NeedsKeys, Redact: None, Action: "create key %s"},
	{Name: v1.AccessService_ListKeys_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: NeedsKeys, Redact: None},
	{Name: v1.AccessService_RevokeKey_FullMethodName, Right: access.Admin, Scope: ToCluster, Traits: NeedsKeys, Redact: None, Action: "revoke key %s"},

	{Name: v1.AccessService_ListAuditEvents_FullMethodName, Right: access.Admin, Scope: ToCluster, Redact: None},
}
