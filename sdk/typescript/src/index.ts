/**
 * The producer. It needs only fetch and Web Crypto.
 *
 * @module @switchyard/sdk
 */

export type {
  BatchContext,
  BatchFunction,
  BatchItem,
  BatchOptions,
  BatchOutcomes,
  HandlerBatchItem,
  ItemOutcome,
} from "./batch-handler.js";
export { type AddMiddleware, Client, type ClientOptions } from "./client.js";
export {
  BatchError,
  InvalidInput,
  type Issue,
  ResultUnavailable,
  ServerError,
  ServerTooOld,
  SwitchyardError,
  TaskFailed,
  Unavailable,
  WaitTimeout,
} from "./errors.js";
export type { SendOptions, Sent, Signaled, TaskHandle, WaitOptions } from "./handle.js";
export type { Failure, Progress, TaskInfo, TaskState } from "./info.js";
export type { Costs, DurableJob, FailedTask, HandlerJob, Job, LogLevel, Stream, TaskLog, WorkflowJob } from "./job.js";
export type { AddOptions, Cost, DroppedFields, Retry, TaskDefaults, TaskRef, Unique } from "./options.js";
export type { QueueInfo, Queues, QueueSettings, TaskFilter, TaskListOptions } from "./queues.js";
export type { Duration } from "./rules.js";
export type { Schedule, ScheduleInfo, ScheduleOptions, Schedules } from "./schedules.js";
export { type InputOf, type OutputOf, type Schema, type Travelled, unchecked } from "./schema.js";
export {
  defineTask,
  type Handler,
  type HandlerOptions,
  type Prepared,
  type Task,
  type TaskDefinition,
} from "./task.js";
export type { Cancelled } from "./unique.js";
export {
  type AbortCode,
  type Delay,
  type FailureOptions,
  HoldFairnessKey,
  HoldLimit,
  HoldQueue,
  NotRetryable,
  RetryAfter,
  Snooze,
  TaskAborted,
} from "./verdicts.js";
