/**
 * Erases tasks in every state, also from the disks. It needs only fetch and Web Crypto.
 *
 * @module @switchyard/sdk/erasures
 */

export { type Erasure, type ErasureGap, ErasureIncomplete, type ErasureState, type PendingMember } from "./erasure.js";
export { type EraseOptions, Erasures, type ErasureWaitOptions } from "./erasures.js";
export type { ErasureSelection } from "./selection.js";
