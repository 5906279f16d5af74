// The calls about limits.
import type { Client } from "../client.js";
import * as r from "../rules.js";
import { warn } from "../warnings.js";
import { type Limit, limitOf, type WireLimit } from "./limit.js";
import { configOf, type LimitSettings } from "./settings.js";

interface Answer {
  limit: WireLimit;
  limits?: WireLimit[];
  warnings?: string[];
  resumed?: boolean;
}

/** The limits of a client's namespace. A queue uses one through its setting `limit`. */
export class Limits {
  readonly #client: Client;

  constructor(client: Client) {
    r.expect(!!(client as Partial<Client> | undefined)?.queues, "a Client", client);
    this.#client = client;
  }

  /** Creates a limit, or replaces all its settings. */
  async put(name: string, settings: LimitSettings): Promise<Limit> {
    const { limit, warnings = [] } = await this.#call("POST", `/${r.queueName(name)}:put`, {
      config: configOf(settings),
    });
    for (const text of warnings) warn(`limit ${name}: ${text}`);
    return limitOf(limit);
  }

  /** Returns a limit, and who uses it. */
  async get(name: string): Promise<Limit> {
    return limitOf((await this.#call("GET", `/${r.queueName(name)}`)).limit);
  }

  /** Returns all limits, by name. */
  async list(): Promise<Limit[]> {
    return ((await this.#call("GET", "")).limits ?? []).map(limitOf);
  }

  /** A limit that queues use needs `force`. They then deliver nothing until it exists again. */
  async delete(name: string, options: { force?: boolean } = {}): Promise<void> {
    const { force } = r.render(options, { force: r.flag });
    await this.#call("DELETE", `/${r.queueName(name)}${force ? "?force=true" : ""}`);
  }

  /** Ends a limit's hold, and lets its breaker pass tasks. It reports whether the limit was held or stopped. */
  async resume(name: string): Promise<boolean> {
    return !!(await this.#call("POST", `/${r.queueName(name)}:resume`, {})).resumed;
  }

  #call(method: string, rest: string, body?: object): Promise<Answer> {
    const { transport } = this.#client.connection;
    return transport.request(method, `${transport.root}/limits${rest}`, body, { needs: ["limits"] });
  }
}
