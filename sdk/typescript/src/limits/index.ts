/**
 * Manages the limits that queues share. It needs only fetch and Web Crypto.
 *
 * @module @switchyard/sdk/limits
 */

export type { Limit, LimitRate, LimitUser } from "./limit.js";
export { Limits } from "./limits.js";
export type { LimitSettings, Rate } from "./settings.js";
