// The stored form of encoded values. See docs/reference/envelopes.md.
import type * as wire from "../wire.js";
import { InvalidEnvelope } from "./errors.js";

const MARKER = "$switchyard";
export const MAX_CODECS = 8;

export interface Envelope {
  codecs: string[];
  data: string;
  /** It repeats that of an encrypted value's header, which later codecs can hide. */
  tenant: string;
}

export const isAbsent = (value: wire.Value | undefined): boolean =>
  value?.json === undefined && !value?.text && !value?.payload;

/** `json` comes from JSON.stringify, which has only one way to write the marker. */
export const startsWithMarker = (json: string): boolean => json.startsWith(`["${MARKER}"`);

export function envelopeJson(codecs: string[], data: Buffer, tenant: string, digests: readonly string[]): string {
  let rest = tenant ? `,"tenant":${JSON.stringify(tenant)}` : "";
  if (digests.length) rest += `,"digests":${JSON.stringify(digests)}`;
  return `["${MARKER}",{"codecs":${JSON.stringify(codecs)},"data":"${data.toString("base64")}"${rest}}]`;
}

export function envelopeIn(value: wire.Value): Envelope | undefined {
  const json = value.payload ? arrayIn(value.payload) : value.json;
  if (!Array.isArray(json) || json.length !== 2 || json[0] !== MARKER) return undefined;
  const { codecs, data, tenant } = Object(json[1]) as Record<string, unknown>;
  if (typeof data !== "string" || !Array.isArray(codecs) || codecs.length > MAX_CODECS) return undefined;
  if (!codecs.every((name) => typeof name === "string")) return undefined;
  return { codecs, data, tenant: typeof tenant === "string" ? tenant : "" };
}

/** A producer need not mark its JSON as such. */
function arrayIn(base64: string): unknown {
  if (!/^\s*(\[|$)/.test(Buffer.from(base64.slice(0, 16), "base64").toString())) return undefined;
  try {
    return JSON.parse(Buffer.from(base64, "base64").toString());
  } catch {
    return undefined;
  }
}

/** Node.js skips what is not base64, which shows in the length. */
export function fromBase64(text: string): Buffer | undefined {
  const bytes = Buffer.from(text, "base64");
  return text.length % 4 === 0 && bytes.length === Buffer.byteLength(text, "base64") ? bytes : undefined;
}

export const frameOf = (json: string): Buffer => Buffer.from(`j${json}`);

export function valueInFrame(frame: Buffer): wire.Value {
  const format = frame.toString("latin1", 0, 1);
  if (format === "b") return { payload: frame.toString("base64", 1) };
  if (format === "t") return { text: frame.toString("utf8", 1) };
  if (format !== "j") throw new InvalidEnvelope("the content of an envelope has no known format");
  if (frame.length === 1) return {};
  try {
    return { json: JSON.parse(frame.toString("utf8", 1)) };
  } catch {
    throw new InvalidEnvelope("the content of an envelope is marked as JSON, but is not");
  }
}
