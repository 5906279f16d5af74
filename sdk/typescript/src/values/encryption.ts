import { createCipheriv, createDecipheriv, createHmac, randomBytes } from "node:crypto";
import { InvalidInput } from "../errors.js";
import * as r from "../rules.js";
import { bytesFrom, type Codec } from "./codec.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";
import { type Key, KEY_ID, readKeys } from "./keys.js";

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const DIGEST_BYTES = 12;

export interface EncryptionOptions {
  /** Refuses to read values that are not encrypted. Turn it on once the backlog of plain ones is gone. */
  refusePlain?: boolean;
}

/** Encrypts with AES-256-GCM. `keys` has entries `ID:BASE64`, of which the first encrypts and all decrypt. */
export function encryption(keys: string | Uint8Array | { file: string | URL }, options: EncryptionOptions = {}): Codec {
  // The usual check would quote a second key.
  if (typeof options === "string") throw new InvalidInput("pass all keys in one text, separated by commas");
  // Only the closures have the keys, so printing the codec does not show them.
  const byId = readKeys(keys);
  const all = [...byId.values()];
  return {
    name: "aes-gcm",
    required: r.render(options, { refusePlain: r.flag }).refusePlain === true,
    encode: (data) => encrypt(all[0] as Key, data),
    decode: (data) => decrypt(byId, bytesFrom("decode", data)),
    digests: (data) =>
      all.map((key) => createHmac("sha256", key.digest).update(data).digest().toString("base64url", 0, DIGEST_BYTES)),
  };
}

function encrypt(key: Key, data: Uint8Array): Buffer {
  // A pool of nonces would be faster, but every copy of a snapshot of the process would use the same ones.
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv("aes-256-gcm", key.cipher, nonce).setAAD(key.header);
  return Buffer.concat([key.header, nonce, cipher.update(data), cipher.final(), cipher.getAuthTag()]);
}

function decrypt(keys: Map<string, Key>, data: Buffer): Buffer {
  const nonceAt = 1 + (data[0] ?? 0);
  const textAt = nonceAt + NONCE_BYTES;
  const tagAt = data.length - TAG_BYTES;
  const id = data.toString("latin1", 1, nonceAt);
  if (tagAt < textAt || !KEY_ID.test(id)) throw new InvalidEnvelope("an encrypted value is malformed");
  const key = keys.get(id);
  if (!key) throw new ValueUnavailable(`the key ${id} is missing; add it to the keys of this client`);
  const decipher = createDecipheriv("aes-256-gcm", key.cipher, data.subarray(nonceAt, textAt));
  decipher.setAAD(key.header).setAuthTag(data.subarray(tagAt));
  const plain = decipher.update(data.subarray(textAt, tagAt));
  try {
    decipher.final();
  } catch {
    throw new InvalidEnvelope(`a value fails authentication: it was changed, or written with another key named ${id}`);
  }
  return plain;
}
