// What a codec is, and how its failures are classified.
import { isUint8Array } from "node:util/types";
import { InvalidInput, messageOf } from "../errors.js";
import { typeName } from "../json.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";

/** One stage on the way of a value to the server. Its errors are retried, unless they are an InvalidEnvelope. */
export interface Codec {
  /** Stored values have it, so do not change it. */
  readonly name: string;
  /** Refuses to read values that have not passed through this codec. */
  readonly required?: boolean;
  /** Returns new bytes, or nothing to leave this value alone. */
  encode(data: Uint8Array): Uint8Array | undefined | PromiseLike<Uint8Array | undefined>;
  decode(data: Uint8Array): Uint8Array | PromiseLike<Uint8Array>;
  /** For a codec whose output is random: a keyed hash in base64url for each key, that of the current one first. */
  digests?(data: Uint8Array): readonly string[];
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
