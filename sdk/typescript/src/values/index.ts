/**
 * Encrypts stored values, and keeps large ones in a store of your own. It needs node:crypto.
 *
 * @module @switchyard/sdk/values
 */

export type { Codec } from "./codec.js";
export { directory } from "./directory.js";
export { encryption, type EncryptionOptions } from "./encryption.js";
export { InvalidEnvelope, ValueUnavailable } from "./errors.js";
export { offload, type OffloadOptions, type Store } from "./offload.js";
export { type ValueCodecs, valueCodecs } from "./value-codecs.js";
