// The header with which the output of aes-gcm-2 begins.
import { isUtf8 } from "node:buffer";
import { InvalidEnvelope } from "./errors.js";

export const VERSION_2 = "aes-gcm-2";
export const KEY_ID = /^[\w.-]{1,64}$/;

export interface Header {
  role: string;
  /** Empty for a shared key. */
  tenant: string;
  keyId: string;
}

export function writeHeader({ role, tenant, keyId }: Header): Buffer {
  const fields = [role, tenant, keyId].map((field) => Buffer.from(field));
  return Buffer.concat(fields.flatMap((field) => [Buffer.of(field.length), field]));
}

export function readHeader(data: Buffer): Header & { end: number } {
  let end = 0;
  const next = (): string => {
    const start = end + 1;
    end = start + (data[end] ?? 0);
    if (end > data.length || !isUtf8(data.subarray(start, end))) throw damaged();
    return data.toString("utf8", start, end);
  };
  const header = { role: next(), tenant: next(), keyId: next() };
  if (!KEY_ID.test(header.role) || !KEY_ID.test(header.keyId)) throw damaged();
  return { ...header, end };
}

export const damaged = (): Error => new InvalidEnvelope("the header of an encrypted value is damaged");
