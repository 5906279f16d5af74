// Keys for each tenant.
import { readFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { InvalidInput, messageOf } from "../errors.js";
import { now } from "../retries.js";
import * as r from "../rules.js";
import { within } from "./concurrency.js";
import { InvalidEnvelope, KeyDestroyed, ValueUnavailable } from "./errors.js";
import type { ValueInfo } from "./info.js";
import { decodeKeyFile, entriesOf, type Key, readKeys } from "./keys.js";

const DESTROYED = "destroyed";
const MAX_TENANT_BYTES = 255;
const MAX_CACHED = 10_000;
const CALL_TIMEOUT = 60_000;

type KeyText = string | undefined | null;

/** Gives each tenant keys of its own. Once they are destroyed, nobody can read its values, even in old backups. */
export interface Tenants {
  /**
   * Returns the keys of a tenant within a minute, in the form of the shared ones. It reports destroyed keys with the text
   * "destroyed" or by throwing KeyDestroyed, and the tenant's tasks then die. They wait after any other error, or nothing.
   */
  keys: (tenant: string) => KeyText | PromiseLike<KeyText>;
  /**
   * Returns the tenant of a task, by default its fairness key. A child without a tenant has that of its parent, and any
   * other task uses the shared keys. All values of a task have the tenant of its payload, if that has one.
   */
  of?: (info: ValueInfo) => string | undefined;
  /** How long the answers of `keys` are used; a minute by default. */
  cacheTime?: r.Duration;
}

/**
 * Returns a `keys` that reads a file for each tenant. The file is named after the tenant, with %XX for a leading dot and
 * for each byte other than letters, digits and . _ - @.
 */
export function keyDirectory(path: string | URL): (tenant: string) => Promise<string> {
  r.expect(path instanceof URL || !!r.text(path), "the path of a directory", path);
  const root = resolve(path instanceof URL ? fileURLToPath(path) : path);
  return async (tenant) => {
    const escaped = (text: string): string => Buffer.from(text).toString("hex").toUpperCase().replace(/../g, "%$&");
    const file = join(root, tenant.replace(/^\.|[^\w.@-]+/g, escaped));
    try {
      return decodeKeyFile(await readFile(file));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      throw new Error(`there is no ${file}; if they were destroyed, write "${DESTROYED}" to that file`, {
        cause: error,
      });
    }
  };
}

/** The last answer for a tenant. */
interface Cached {
  /** There are none if they were destroyed. */
  keys: Promise<Map<string, Key>>;
  /** Infinity while the call is under way, so that others share it. */
  expires: number;
}

/** @internal */
export class TenantKeys {
  readonly #tenants: Tenants;
  readonly #cacheTime: number;
  readonly #cached = new Map<string, Cached>();

  constructor(tenants: Tenants) {
    const { keys, cacheTime = 60_000 } = r.render(tenants, { keys: r.callable, of: r.callable, cacheTime: r.span });
    if (!keys) throw new InvalidInput("tenants needs keys, as in { keys: keyDirectory(path) }");
    this.#tenants = tenants;
    this.#cacheTime = cacheTime as number;
  }

  /** Returns the tenant of a value, or "". */
  owner(info: ValueInfo): string {
    const tenant: unknown = info.tenant || (this.#tenants.of ? this.#tenants.of(info) : info.fairnessKey);
    if (tenant == null || tenant === "") return info.parent ? this.owner(info.parent) : "";
    if (typeof tenant !== "string" || !tenant.isWellFormed() || Buffer.byteLength(tenant) > MAX_TENANT_BYTES) {
      throw new InvalidEnvelope(`a tenant must be a string of at most ${MAX_TENANT_BYTES} bytes`);
    }
    return tenant;
  }

  async keysOf(tenant: string, needed?: string): Promise<Map<string, Key>> {
    const cached = this.#cached.get(tenant);
    let keys = cached && now() < cached.expires ? await cached.keys : undefined;
    // Another program may have seen a new key first.
    if (!keys || (keys.size && needed && !keys.has(needed))) keys = await this.#refresh(tenant, cached);
    if (!keys.size) throw new KeyDestroyed(`the keys of the tenant ${JSON.stringify(tenant)} were destroyed`);
    return keys;
  }

  #refresh(tenant: string, outdated: Cached | undefined): Promise<Map<string, Key>> {
    const newer = this.#cached.get(tenant);
    if (newer && newer !== outdated) return newer.keys;
    if (!newer && this.#cached.size === MAX_CACHED) this.#cached.delete(this.#cached.keys().next().value as string);
    const cached = { keys: this.#fetch(tenant), expires: Infinity };
    this.#cached.set(tenant, cached);
    cached.keys.then(
      () => (cached.expires = now() + this.#cacheTime),
      () => (cached.expires = -Infinity),
    );
    return cached.keys;
  }

  async #fetch(tenant: string): Promise<Map<string, Key>> {
    try {
      const text: unknown = (await within(CALL_TIMEOUT, this.#tenants.keys(tenant))) ?? "";
      if (typeof text !== "string") throw new TypeError("keys must return a string");
      return entriesOf(text).join().trim() === DESTROYED ? new Map<string, Key>() : readKeys(text);
    } catch (cause) {
      if (cause instanceof KeyDestroyed) return new Map<string, Key>();
      const problem = `cannot get the keys of the tenant ${JSON.stringify(tenant)}: ${messageOf(cause)}`;
      throw new ValueUnavailable(problem, { cause });
    }
  }
}
