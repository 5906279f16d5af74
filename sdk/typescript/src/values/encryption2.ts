// The codec aes-gcm-2, which derives a key for each value.
import { createHmac, randomBytes } from "node:crypto";
import { open, seal, SEALED_BYTES } from "./cipher.js";
import { ValueUnavailable } from "./errors.js";
import { damaged, readHeader, writeHeader } from "./header.js";
import type { ValueInfo } from "./info.js";
import type { Key } from "./keys.js";
import type { TenantKeys } from "./tenants.js";

const SALT_BYTES = 16;

type Keys = Map<string, Key>;

export class Version2 {
  readonly #shared: Keys;
  readonly #tenants: TenantKeys | undefined;

  constructor(shared: Keys, tenants: TenantKeys | undefined) {
    this.#shared = shared;
    this.#tenants = tenants;
  }

  encrypt(data: Uint8Array, info: ValueInfo): Buffer | Promise<Buffer> {
    const tenant = this.#tenants?.owner(info) ?? info.tenant;
    return this.#withKeys(tenant, undefined, (keys) => {
      const [keyId, key] = keys.entries().next().value as [string, Key];
      const salt = randomBytes(SALT_BYTES);
      return seal(keyFor(key, salt), Buffer.concat([writeHeader({ role: info.role, tenant, keyId }), salt]), data);
    });
  }

  decrypt(data: Buffer): Buffer | Promise<Buffer> {
    const { tenant, keyId, end } = readHeader(data);
    const nonceAt = end + SALT_BYTES;
    if (data.length < nonceAt + SEALED_BYTES) throw damaged();
    return this.#withKeys(tenant, keyId, (keys) => {
      const key = keys.get(keyId);
      const owner = tenant ? `the tenant ${JSON.stringify(tenant)}` : "this client";
      if (!key) throw new ValueUnavailable(`the key ${keyId} is missing; add it to the keys of ${owner}`);
      return open(keyFor(key, data.subarray(end, nonceAt)), keyId, data, nonceAt);
    });
  }

  /** With a shared key, it does not wait. */
  #withKeys(tenant: string, needed: string | undefined, use: (keys: Keys) => Buffer): Buffer | Promise<Buffer> {
    if (!tenant) return use(this.#shared);
    if (this.#tenants) return this.#tenants.keysOf(tenant, needed).then(use);
    throw new ValueUnavailable(`it needs a key of the tenant ${JSON.stringify(tenant)}, but encryption has no tenants`);
  }
}

const keyFor = (key: Key, salt: Buffer): Buffer =>
  createHmac("sha256", key.secret).update("switchyard encryption 2").update(salt).digest();
