// The worker. It needs Node.js.
export { isWorkerChild } from "./child.js";
export type { JobMiddleware } from "./execute.js";
export type { CompletedAttempt, FailedAttempt } from "./hooks.js";
export type { Logger, WorkerOptions } from "./options.js";
export { Worker } from "./worker.js";
