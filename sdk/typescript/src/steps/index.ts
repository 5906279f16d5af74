/**
 * The errors of steps, and the calls that look into a run. Like the producer, it needs only fetch.
 *
 * @module @switchyard/sdk/steps
 */

export { StepFailed, Suspended } from "./errors.js";
export { listSteps, redriveFromStep, type StepInfo } from "./journal.js";
export { followLog, type FollowOptions, type LogLine } from "./log.js";
export { followStream, type StreamEntry } from "./stream.js";
export type {
  First,
  HandlerSteps,
  Message,
  Received,
  Recorded,
  Settled,
  StepContext,
  StepOptions,
  Steps,
  StepWaitOptions,
  WorkflowSteps,
} from "./types.js";
