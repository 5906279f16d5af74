// Recognises encoded values without the codecs, which need Node.js.
import { ValueUnavailable } from "../values/errors.js";

export const startsLikeEnvelope = (text: string): boolean => text.startsWith('["$switchyard",');

export const isEnvelope = (json: unknown): boolean =>
  Array.isArray(json) && json.length === 2 && json[0] === "$switchyard";

export const noCodecs = (subject: string): Error =>
  new ValueUnavailable(`${subject} is encoded, but this client has no values; see docs/guides/values.md`);
