// AES-256-GCM behind a header, which it authenticates.
import { createCipheriv, createDecipheriv, type KeyObject, randomBytes } from "node:crypto";
import { InvalidEnvelope } from "./errors.js";

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** What follows the header of an empty value. */
export const SEALED_BYTES = NONCE_BYTES + TAG_BYTES;

export function seal(key: KeyObject | Buffer, header: Buffer, data: Uint8Array): Buffer {
  // A pool of nonces would be faster, but every copy of a snapshot of the process would use the same ones.
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(header);
  return Buffer.concat([header, nonce, cipher.update(data), cipher.final(), cipher.getAuthTag()]);
}

export function open(key: KeyObject | Buffer, id: string, data: Buffer, nonceAt: number): Buffer {
  const textAt = nonceAt + NONCE_BYTES;
  const tagAt = data.length - TAG_BYTES;
  const decipher = createDecipheriv("aes-256-gcm", key, data.subarray(nonceAt, textAt));
  decipher.setAAD(data.subarray(0, nonceAt)).setAuthTag(data.subarray(tagAt));
  const plain = decipher.update(data.subarray(textAt, tagAt));
  try {
    decipher.final();
  } catch {
    throw new InvalidEnvelope(`a value fails authentication: it was changed, or written with another key named ${id}`);
  }
  return plain;
}
