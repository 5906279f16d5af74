/**
 * The worker. It needs Node.js.
 *
 * @module @switchyard/sdk/worker
 */

export { isWorkerChild } from "./child.js";
export type { JobMiddleware } from "./execute.js";
export type { CompletedAttempt, FailedAttempt } from "./hooks.js";
export type { Logger, WorkerOptions } from "./options.js";
export { Worker } from "./worker.js";
