import { createHmac } from "node:crypto";
import { InvalidInput } from "../errors.js";
import * as r from "../rules.js";
import { open, seal, SEALED_BYTES } from "./cipher.js";
import { bytesFrom, type Codec } from "./codec.js";
import { Version2 } from "./encryption2.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";
import { KEY_ID, VERSION_2 } from "./header.js";
import { type Key, readKeys } from "./keys.js";
import { TenantKeys, type Tenants } from "./tenants.js";

const DIGEST_BYTES = 12;

export interface EncryptionOptions {
  /** Refuses to read values that are not encrypted. Turn it on once the backlog of plain ones is gone. */
  refusePlain?: boolean;
  /**
   * The version to write; both are read. The default is 1, or 2 with `tenants`. Version 2 authenticates the role of a
   * value, and has no practical limit on the values for one key. Releases before 0.6 cannot read it.
   */
  version?: 1 | 2;
  tenants?: Tenants;
}

const RULES: r.Rules<EncryptionOptions> = {
  refusePlain: r.flag,
  version: r.integer(1, 2, "1 or 2"),
  tenants: (tenants) => new TenantKeys(tenants as Tenants),
};

/** Encrypts with AES-256-GCM. `keys` has entries `ID:BASE64`, of which the first encrypts and all decrypt. */
export function encryption(keys: string | Uint8Array | { file: string | URL }, options: EncryptionOptions = {}): Codec {
  // The usual check would quote a second key.
  if (typeof options === "string") throw new InvalidInput("pass all keys in one text, separated by commas");
  // Only the closures have the keys, so printing the codec does not show them.
  const byId = readKeys(keys);
  const all = [...byId.values()];
  const { refusePlain, tenants, version = tenants ? 2 : 1 } = r.render(options, RULES);
  if (tenants && version === 1) throw new InvalidInput("tenants need version 2 of the encryption");
  const common = {
    required: refusePlain === true,
    digests: (data: Uint8Array): string[] =>
      all.map((key) => createHmac("sha256", key.digest).update(data).digest().toString("base64url", 0, DIGEST_BYTES)),
  };
  const current = all[0] as Key;
  const first: Codec = {
    name: "aes-gcm",
    encode: (data) => seal(current.cipher, current.header, data),
    decode: (data) => decrypt(byId, bytesFrom("decode", data)),
  };
  const version2 = new Version2(byId, tenants as TenantKeys | undefined);
  const second: Codec = {
    name: VERSION_2,
    encode: () => {
      throw new InvalidInput("version 2 must know a value's role; a codec that wraps it has to pass encodeFor on");
    },
    encodeFor: (data, info) => version2.encrypt(data, info),
    decode: (data) => version2.decrypt(bytesFrom("decode", data)),
    roleOnly: !tenants,
  };
  return version === 1 ? { ...common, ...first, otherVersion: second } : { ...common, ...second, otherVersion: first };
}

function decrypt(keys: Map<string, Key>, data: Buffer): Buffer {
  const nonceAt = 1 + (data[0] ?? 0);
  const id = data.toString("latin1", 1, nonceAt);
  if (data.length < nonceAt + SEALED_BYTES || !KEY_ID.test(id))
    throw new InvalidEnvelope("an encrypted value is malformed");
  const key = keys.get(id);
  if (!key) throw new ValueUnavailable(`the key ${id} is missing; add it to the keys of this client`);
  return open(key.cipher, id, data, nonceAt);
}
