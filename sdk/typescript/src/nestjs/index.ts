/**
 * The NestJS module. It needs NestJS 10 or newer.
 *
 * @module @switchyard/sdk/nestjs
 */

export { Handles, HandlesBatch, TaskHandlers } from "./handlers.js";
export { SwitchyardModule } from "./module.js";
export { SWITCHYARD_OPTIONS, type SwitchyardAsyncOptions, type SwitchyardOptions } from "./options.js";
export { WorkerHealth } from "./runner.js";
