/**
 * Encrypts stored values, and keeps large ones in a store of your own. It needs node:crypto.
 *
 * @module @switchyard/sdk/values
 */

export type { Codec } from "./codec.js";
export { directory } from "./directory.js";
export { encryption, type EncryptionOptions } from "./encryption.js";
export { InvalidEnvelope, KeyDestroyed, ValueUnavailable } from "./errors.js";
export type { ValueInfo, ValueRole } from "./info.js";
export { offload, type OffloadOptions, type Store } from "./offload.js";
export { keyDirectory, type Tenants } from "./tenants.js";
export { type ValueCodecs, valueCodecs } from "./value-codecs.js";
