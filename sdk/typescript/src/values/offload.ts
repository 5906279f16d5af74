import { webcrypto } from "node:crypto";
import { InvalidInput, messageOf } from "../errors.js";
import * as r from "../rules.js";
import { warn } from "../warnings.js";
import { bytesFrom, type Codec } from "./codec.js";
import { within } from "./concurrency.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";

/**
 * Keeps bytes under names of 64 hexadecimal digits. Nothing deletes them, so give the store an expiry.
 *
 * `signal` aborts when the call has timed out. Pass it on, or stalled calls use up the connections of your client.
 */
export interface Store {
  /** It must have stored the data durably when it ends. It is also called for a name that exists. */
  put: (name: string, data: Uint8Array, signal?: AbortSignal) => unknown;
  /**
   * It returns nothing if the store works and does not have the name. A task then waits until it is a day old. After
   * an error, it waits without limit.
   */
  get: (
    name: string,
    signal?: AbortSignal,
  ) => Uint8Array | null | undefined | PromiseLike<Uint8Array | null | undefined>;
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
  const given = { ...(options?.constructor?.name === "Object" ? options : limitsOf(options)), ...limits };
  const { above = 32 << 10, maxBytes = 256 << 20, timeout = 60_000 } = r.render(given, RULES) as Record<string, number>;
  if (!options?.put || !options.get)
    throw new InvalidInput("offload needs put and get, as in offload(directory(path))");

  async function put(data: Uint8Array): Promise<Uint8Array> {
    const name = await nameOf(data);
    const call = new AbortController();
    await within(timeout, options.put(name, data, ...signalFor(options.put, call)), call);
    return Buffer.from(name);
  }

  async function get(name: string): Promise<unknown> {
    const call = new AbortController();
    let found: unknown;
    try {
      found = await within(timeout, options.get(name, ...signalFor(options.get, call)), call);
    } catch (error) {
      throw saysMissing(error, name) ? missing(name, error) : error;
    }
    if (found == null) throw missing(name, "get has returned nothing");
    return found;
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
      const data = bytesFrom("get", await get(name));
      if ((await nameOf(data)) !== name) throw new InvalidEnvelope(`the value ${name} has changed in its store`);
      return data;
    },
  };
}

/** An instance of a class has other fields too, and may use these names for something else. So none is refused. */
function limitsOf(store: OffloadOptions | undefined): Partial<OffloadOptions> {
  const limits: Record<string, unknown> = {};
  for (const name of ["above", "maxBytes", "timeout"] as const) {
    const value = store?.[name];
    if (value == null || typeof value === "function") continue;
    try {
      r.render({ [name]: value }, RULES);
      limits[name] = value;
    } catch (error) {
      warn(`offload ignores a field of its store: ${messageOf(error)}`);
    }
  }
  return limits;
}

/** A function with only rest parameters, such as a command of a Redis client, would send the signal to its server. */
const signalFor = ({ length }: { length: number }, call: AbortController): [AbortSignal?] =>
  length ? [call.signal] : [];

/** An error about another file, such as the store's directory or credentials, is an outage. */
function saysMissing(error: unknown, name: string): boolean {
  const fields = Object(error) as { name?: unknown; code?: unknown; path?: unknown };
  if (fields.name === "NoSuchKey") return true; // S3
  return fields.code === "ENOENT" && typeof fields.path === "string" && fields.path.includes(name);
}

function missing(name: string, cause: unknown): ValueUnavailable {
  const error = new ValueUnavailable(`the store no longer has the value ${name}: ${messageOf(cause)}`, { cause });
  error.missing = true;
  return error;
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
