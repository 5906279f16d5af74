import { webcrypto } from "node:crypto";
import { InvalidInput } from "../errors.js";
import * as r from "../rules.js";
import { bytesFrom, type Codec } from "./codec.js";
import { within } from "./concurrency.js";
import { InvalidEnvelope } from "./errors.js";

/** Keeps bytes under names of 64 hexadecimal digits. Nothing deletes them, so give the store an expiry. */
export interface Store {
  /** It must have stored the data durably when it ends. It is also called for a name that exists. */
  put: (name: string, data: Uint8Array) => unknown;
  get: (name: string) => Uint8Array | null | undefined | PromiseLike<Uint8Array | null | undefined>;
}

export interface OffloadOptions extends Store {
  /** Values of more bytes go to the store; 32 KiB by default. */
  above?: number;
  /** Values of more bytes are refused; 256 MiB by default. */
  maxBytes?: number;
  /** The limit of each `put` and `get`; a minute by default. */
  timeout?: r.Duration;
}

const RULES: r.Rules<OffloadOptions> = {
  put: r.callable,
  get: r.callable,
  above: r.integer(0),
  maxBytes: r.integer(1),
  timeout: r.positiveSpan,
};

/** Puts large values into a store, and gives the server only their names. */
export function offload(options: OffloadOptions, limits: Omit<OffloadOptions, keyof Store> = {}): Codec {
  // An instance of a class has fields of its own, which are no options.
  const given = options?.constructor?.name === "Object" ? { ...options, ...limits } : limits;
  const { above = 32 << 10, maxBytes = 256 << 20, timeout = 60_000 } = r.render(given, RULES) as Record<string, number>;
  if (!options?.put || !options.get)
    throw new InvalidInput("offload needs put and get, as in offload(directory(path))");

  async function put(data: Uint8Array): Promise<Uint8Array> {
    const name = await nameOf(data);
    await within(timeout, options.put(name, data));
    return Buffer.from(name);
  }

  return {
    name: "offload",
    encode(data) {
      if (data.length > maxBytes) {
        throw new InvalidInput(
          `a value has ${data.length} bytes, but maxBytes of offload is ${maxBytes}; see docs/guides/values.md`,
        );
      }
      return data.length > above ? put(data) : undefined;
    },
    async decode(reference) {
      const name = checkedName(Buffer.from(reference).toString());
      const found = await within(timeout, options.get(name));
      if (found == null) throw new Error(`get has returned nothing for ${name}`);
      const data = bytesFrom("get", found);
      if ((await nameOf(data)) !== name) throw new InvalidEnvelope(`the value ${name} has changed in its store`);
      return data;
    },
  };
}

/** @internal A name of this form cannot lead out of a store. */
export function checkedName(name: string): string {
  if (!/^[\da-f]{64}$/.test(name)) throw new InvalidEnvelope("the name of an offloaded value is not a SHA-256");
  return name;
}

/** Web Crypto hashes off the event loop. */
async function nameOf(data: Uint8Array): Promise<string> {
  return Buffer.from(await webcrypto.subtle.digest("SHA-256", data as Uint8Array<ArrayBuffer>)).toString("hex");
}
