// The encoded forms of log lines and errors. Both are shortened first, since nobody could decode a part of an envelope.
import { messageOf } from "../errors.js";
import * as wire from "../wire.js";
import { envelopeIn } from "./envelope.js";
import { InvalidEnvelope, isValueError } from "./errors.js";
import type { ValueInfo } from "./info.js";
import type { ValueCodecs } from "./value-codecs.js";

export const PLACEHOLDER = "(encrypted)";
export const MAX_DETAILS = 4 << 10;
/** For a server with the feature "encoded_errors". Others keep MAX_DETAILS. */
export const MAX_ENCODED_ERROR = 16 << 10;
const MAX_LINE = 8 << 10;
const MAX_STACK = 4 << 10;
const LEAST_ROOM = 32;

/** Takes out the middle of a text that has more than so many characters. */
const cut = (text: string, limit: number): string =>
  (text.length > limit ? `${text.slice(0, limit >> 1)}…${text.slice(1 - (limit >> 1))}` : text).toWellFormed();

/** Takes the place of a text that cannot be encoded, which must not be stored as it is. */
const withheld = (error: unknown): string => `(withheld, because it cannot be encoded: ${messageOf(error)})`;

/** Encodes what `content` returns for the most room at which the stored form has at most `limit` bytes. */
async function encodeWithin(
  values: ValueCodecs,
  info: ValueInfo,
  most: number,
  limit: number,
  content: (room: number) => unknown,
): Promise<wire.Value> {
  for (let room = most; room >= LEAST_ROOM; room = Math.floor((room * 2) / 3)) {
    const stored = await values.encode(JSON.stringify(content(room)), info);
    if (Buffer.byteLength(stored) <= limit) return { json: JSON.parse(stored) };
  }
  throw new InvalidEnvelope("the codecs make it too large");
}

/** It never rejects. */
export async function encodeLine(values: ValueCodecs, text: string, info: ValueInfo): Promise<string> {
  try {
    const stored = await encodeWithin(values, info, MAX_LINE, MAX_LINE, (room) => cut(text, room));
    return envelopeIn(stored) ? JSON.stringify(stored.json) : text;
  } catch (error) {
    return withheld(error);
  }
}

export const isEncoded = (error: wire.ErrorParts | undefined): boolean =>
  !!error?.details && !!envelopeIn(error.details);

/** Leaves only the type readable. All else goes into the details, which have at most `limit` bytes. It never rejects. */
export async function encodeError(
  values: ValueCodecs,
  error: wire.ErrorParts,
  info: ValueInfo,
  limit: number,
): Promise<wire.ErrorParts> {
  const { type, message, stack = "", details } = error;
  const detailsText = details?.text ?? JSON.stringify(details?.json) ?? "";
  try {
    const stored = await encodeWithin(values, info, MAX_STACK, limit, (room) => ({
      message: cut(message, room >> 1),
      stack: cut(stack, room),
      details: detailsText.length > room ? { text: cut(detailsText, room) } : details,
    }));
    return envelopeIn(stored) ? { type, message: PLACEHOLDER, details: stored } : error;
  } catch (problem) {
    return { type, message: withheld(problem) };
  }
}

/** The server and workers may have added to the message. Any error that is not encoded stays as it is. */
export async function decodeError(values: ValueCodecs, error: wire.ErrorParts): Promise<wire.ErrorParts> {
  if (!isEncoded(error)) return error;
  const content = wire.decode(await values.decode(error.details, "error"));
  const { message, stack, details } = Object(content) as Partial<wire.ErrorParts>;
  if (typeof message !== "string") throw new InvalidEnvelope("a value does not have the form of its role, error");
  return { type: error.type, message: error.message.replace(PLACEHOLDER, () => message), stack, details };
}

/** Like decodeError, but an error that cannot be decoded keeps its placeholder. */
export function readableError(values: ValueCodecs, error: wire.ErrorParts): Promise<wire.ErrorParts> {
  return decodeError(values, error).catch((problem: unknown) => {
    if (isValueError(problem)) return error;
    throw problem;
  });
}
