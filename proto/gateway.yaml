# Where each call lives over HTTP/JSON. A gRPC API configuration file, read by
# the gateway and OpenAPI generators.
type: google.api.Service
config_version: 3
http:
  rules:
    - {selector: switchyard.v1.TaskService.AddTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:add", body: "*"}
    - {selector: switchyard.v1.TaskService.PollTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:poll", body: "*"}
    - {selector: switchyard.v1.TaskService.CompleteTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:complete", body: "*"}
    - {selector: switchyard.v1.TaskService.FailTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:fail", body: "*"}
    - {selector: switchyard.v1.TaskService.ExtendLeases, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:extend", body: "*"}
    - {selector: switchyard.v1.TaskService.ReleaseTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:release", body: "*"}
    - {selector: switchyard.v1.TaskService.ReportProgress, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:progress", body: "*"}
    - {selector: switchyard.v1.TaskService.WatchLeases, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:watch", body: "*"}
    - {selector: switchyard.v1.TaskService.AwaitTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:await", body: "*"}
    - {selector: switchyard.v1.TaskService.AddAndAwait, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:addAndAwait", body: "*"}
    - {selector: switchyard.v1.TaskService.RerunTask, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}:rerun", body: "*"}
    - {selector: switchyard.v1.TaskService.RescheduleTask, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}:reschedule", body: "*"}
    - {selector: switchyard.v1.TaskService.GetTask, get: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}"}
    - {selector: switchyard.v1.TaskService.ListTasks, get: "/v1/namespaces/{namespace}/queues/{queue}/tasks"}
    - {selector: switchyard.v1.TaskService.ExplainTask, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}:explain", body: "*"}
    - {selector: switchyard.v1.TaskService.CancelTask, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}:cancel", body: "*"}
    - {selector: switchyard.v1.TaskService.CloseBatch, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks/{id}:closeBatch", body: "*"}
    - {selector: switchyard.v1.CallService.Call, post: "/v1/namespaces/{namespace}/queues/{queue}:call", body: "*"}
    - {selector: switchyard.v1.CallService.PollCalls, post: "/v1/namespaces/{namespace}/queues/{queue}/calls:poll", body: "*"}
    - {selector: switchyard.v1.CallService.AnswerCalls, post: "/v1/namespaces/{namespace}/queues/{queue}/calls:answer", body: "*"}
    - {selector: switchyard.v1.QueueService.CreateQueue, post: "/v1/namespaces/{namespace}/queues", body: "*"}
    - {selector: switchyard.v1.QueueService.UpdateQueue, patch: "/v1/namespaces/{namespace}/queues/{queue}", body: "*"}
    - {selector: switchyard.v1.QueueService.DeleteQueue, delete: "/v1/namespaces/{namespace}/queues/{queue}"}
    - {selector: switchyard.v1.QueueService.ListQueues, get: "/v1/namespaces/{namespace}/queues"}
    - {selector: switchyard.v1.QueueService.DescribeQueue, get: "/v1/namespaces/{namespace}/queues/{queue}"}
    - {selector: switchyard.v1.QueueService.ExplainQueue, get: "/v1/namespaces/{namespace}/queues/{queue}/explanation"}
    - {selector: switchyard.v1.QueueService.GetQueueHistory, get: "/v1/namespaces/{namespace}/queues/{queue}/history"}
    - {selector: switchyard.v1.QueueService.ListQueueHistories, get: "/v1/namespaces/{namespace}/histories"}
    - {selector: switchyard.v1.QueueService.PauseQueue, post: "/v1/namespaces/{namespace}/queues/{queue}:pause", body: "*"}
    - {selector: switchyard.v1.QueueService.ResumeQueue, post: "/v1/namespaces/{namespace}/queues/{queue}:resume", body: "*"}
    - {selector: switchyard.v1.QueueService.PurgeQueue, post: "/v1/namespaces/{namespace}/queues/{queue}:purge", body: "*"}
    - {selector: switchyard.v1.QueueService.ListDeadTasks, get: "/v1/namespaces/{namespace}/queues/{queue}/dead"}
    - {selector: switchyard.v1.QueueService.RedriveDeadTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/dead:redrive", body: "*"}
    - {selector: switchyard.v1.QueueService.UpdateTasks, post: "/v1/namespaces/{namespace}/queues/{queue}/tasks:update", body: "*"}
    - {selector: switchyard.v1.QueueService.GetOperation, get: "/v1/namespaces/{namespace}/queues/{queue}/operations/{id}"}
    - {selector: switchyard.v1.QueueService.ListOperations, get: "/v1/namespaces/{namespace}/operations"}
    - {selector: switchyard.v1.QueueService.StopOperation, post: "/v1/namespaces/{namespace}/queues/{queue}/operations/{id}:stop", body: "*"}
    - {selector: switchyard.v1.QueueService.ListErrorGroups, get: "/v1/namespaces/{namespace}/queues/{queue}/errors"}
    - {selector: switchyard.v1.QueueService.UpdateErrorGroup, post: "/v1/namespaces/{namespace}/queues/{queue}/errors/{id}:update", body: "*"}
    - {selector: switchyard.v1.QueueService.EndWorkerPolls, post: "/v1/namespaces/{namespace}/queues/{queue}/pollers:end", body: "*"}
    - {selector: switchyard.v1.ScheduleService.PutSchedule, post: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}:put", body: "*"}
    - {selector: switchyard.v1.ScheduleService.GetSchedule, get: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}"}
    - {selector: switchyard.v1.ScheduleService.ListSchedules, get: "/v1/namespaces/{namespace}/schedules"}
    - {selector: switchyard.v1.ScheduleService.PauseSchedule, post: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}:pause", body: "*"}
    - {selector: switchyard.v1.ScheduleService.ResumeSchedule, post: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}:resume", body: "*"}
    - {selector: switchyard.v1.ScheduleService.RunSchedule, post: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}:run", body: "*"}
    - {selector: switchyard.v1.ScheduleService.DeleteSchedule, delete: "/v1/namespaces/{namespace}/queues/{queue}/schedules/{name}"}
    - {selector: switchyard.v1.NamespaceService.CreateNamespace, post: "/v1/namespaces", body: "*"}
    - {selector: switchyard.v1.NamespaceService.UpdateNamespace, patch: "/v1/namespaces/{namespace}", body: "*"}
    - {selector: switchyard.v1.NamespaceService.DescribeNamespace, get: "/v1/namespaces/{namespace}"}
    - {selector: switchyard.v1.NamespaceService.ListNamespaces, get: "/v1/namespaces"}
    - {selector: switchyard.v1.NamespaceService.DeleteNamespace, delete: "/v1/namespaces/{namespace}"}
    - {selector: switchyard.v1.ServerService.GetServerInfo, get: "/v1/server"}
    - {selector: switchyard.v1.ServerService.AdvanceClock, post: "/v1/clock:advance", body: "*"}
