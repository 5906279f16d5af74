// What a codec is, and how its failures are classified.
import { isUint8Array } from "node:util/types";
import { InvalidInput, messageOf } from "../errors.js";
import { typeName } from "../json.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";
import type { ValueInfo } from "./info.js";

/** One stage on the way of a value to the server. Its errors are retried, unless they are an InvalidEnvelope. */
export interface Codec {
  /** Stored values have it, so do not change it. */
  readonly name: string;
  /** Refuses to read values that have not passed through this codec. */
  readonly required?: boolean;
  /** Returns new bytes, or nothing to leave this value alone. */
  encode(data: Uint8Array): Uint8Array | undefined | PromiseLike<Uint8Array | undefined>;
  /**
   * Is called instead of `encode`, and learns which task the value belongs to. A value can be read in other places, as a
   * child's result is by its parent, so `decode` must find all that it needs in the data. To send a signal or a message,
   * the client then looks up the task, which takes the rights "read" and "payloads".
   */
  encodeFor?(data: Uint8Array, info: ValueInfo): Uint8Array | undefined | PromiseLike<Uint8Array | undefined>;
  decode(data: Uint8Array): Uint8Array | PromiseLike<Uint8Array>;
  /** For a codec whose output is random: a keyed hash in base64url for each key, that of the current one first. */
  digests?(data: Uint8Array): readonly string[];
  /** @internal The version that the built-in encryption reads but does not write. */
  readonly otherVersion?: Codec;
  /** @internal Its `encodeFor` needs only the role. */
  readonly roleOnly?: boolean;
}

/** @internal */
export function isCodec(value: unknown): value is Codec {
  const { name, encode, decode } = Object(value) as Record<string, unknown>;
  return typeof name === "string" && !!name && typeof encode === "function" && typeof decode === "function";
}

/** @internal Checks what the user's function has returned. It makes no copy. */
export function bytesFrom(source: string, data: unknown): Buffer {
  if (Buffer.isBuffer(data)) return data;
  if (isUint8Array(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  throw new TypeError(`${source} must return a Uint8Array or a Buffer, not ${typeName(data)}`);
}

/** @internal */
export function codecError({ name }: Codec, action: "encode" | "decode" | "digest", cause: unknown): Error {
  if (cause instanceof InvalidEnvelope || (action === "encode" && cause instanceof InvalidInput)) return cause;
  const error = new ValueUnavailable(`the codec ${name} cannot ${action} a value: ${messageOf(cause)}`, { cause });
  if (action === "encode") error.writing = true;
  if (cause instanceof ValueUnavailable && cause.missing) error.missing = true;
  return error;
}
