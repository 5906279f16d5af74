// The calls about erasures.
import type { Client } from "../client.js";
import { InvalidInput, WaitTimeout } from "../errors.js";
import { now, sleep } from "../retries.js";
import * as r from "../rules.js";
import { newId } from "../task.js";
import { retryable } from "../transport.js";
import { type Erasure, ErasureIncomplete, erasureOf, type WireErasure } from "./erasure.js";
import { type ErasureSelection, renderSelection } from "./selection.js";

export interface ErasureWaitOptions {
  /** Ends the wait with the signal's reason. The erasure goes on. */
  signal?: AbortSignal;
  /** Ends the wait with a WaitTimeout, which says what the erasure is doing. */
  timeout?: r.Duration;
}

export interface EraseOptions extends ErasureWaitOptions {
  /** Only counts the tasks, and reports the gaps. */
  dryRun?: boolean;
  /**
   * Removes only ended tasks, as if their retention were over. It cancels nothing, and leaves their relatives.
   * `addedBefore` then applies to their ends too.
   */
  historyOnly?: boolean;
  /** Makes the call safe to repeat. It stays on record, so it should not name a person. By default it is random. */
  erasureId?: string;
  /** With false, the call resolves as soon as the erasure has started, without its counts. */
  wait?: boolean;
}

interface Limits {
  signal?: AbortSignal;
  timeout?: number;
}

interface Answer {
  erasure: WireErasure;
  objects: string[];
  nextPageToken: string;
}

const WAIT: r.Rules<ErasureWaitOptions> = { signal: r.signal, timeout: r.span };
const ERASE: r.Rules<EraseOptions> = {
  ...WAIT,
  dryRun: r.flag,
  historyOnly: r.flag,
  erasureId: r.queueName,
  wait: r.flag,
};
const FIRST_PAUSE = 10;
const LAST_PAUSE = 500;
/** A wait gives up when no server has answered for so long. */
const OUTAGE = 60_000;

const pathOf = (id: string): string => `/erasures/${r.queueName(id)}`;
const ended = (erasure: Erasure): boolean => !!erasure.endedAt;
/** Its counts, gaps and objects are final. */
const counted = (erasure: Erasure): boolean => erasure.state === "cleaning" || ended(erasure);

function complete(erasure: Erasure): Erasure {
  if (erasure.state === "stopped" || erasure.state === "failed") throw new ErasureIncomplete(erasure);
  return erasure;
}

function describe(erasure: Erasure | undefined): string {
  if (!erasure) return "in an unknown state";
  const members = erasure.pending.map(({ replicaSet, member, status }) => `${member || replicaSet}: ${status}`);
  return [erasure.state, erasure.problem, ...members].filter(Boolean).join("; ");
}

/** The erasures of a client's namespace. All calls need the right `manage` on all of its queues. */
export class Erasures {
  readonly #client: Client;

  constructor(client: Client) {
    r.expect(!!(client as Partial<Client> | undefined)?.queues, "a Client", client);
    this.#client = client;
  }

  /**
   * Removes all content of the selected tasks, and of their children, failure handlers and dead letters. It cancels
   * those that have not ended, and cannot be undone.
   *
   * It resolves once no answer of the server has the tasks, with the final counts. `wait` then waits until they are
   * gone from the disks too. If the erasure is stopped, it rejects with ErasureIncomplete.
   */
  async erase(selection: ErasureSelection, options: EraseOptions = {}): Promise<Erasure> {
    const checked = r.render(options, ERASE) as EraseOptions & Limits;
    const { dryRun, historyOnly, erasureId = newId(), wait = true, ...limits } = checked;
    for (const name of ["dryRun", "historyOnly"] as const) {
      if (checked[name] === undefined && name in options) throw new InvalidInput(`${name} must be true or false`);
    }
    const body = { ...renderSelection(selection), erasureId, dryRun, historyOnly };
    const answer = await this.#call<Answer>("POST", "/tasks:erase", body, limits.signal).catch((error: unknown) => {
      if (retryable(error)) error.message += `; the erasure may have started, so repeat it with erasureId ${erasureId}`;
      throw error;
    });
    return complete(wait ? await this.#follow(erasureId, counted, limits) : erasureOf(answer.erasure));
  }

  /** Returns an erasure. A namespace remembers its last 1,000. */
  async get(id: string): Promise<Erasure> {
    return erasureOf((await this.#call<Answer>("GET", pathOf(id))).erasure);
  }

  /**
   * Returns an erasure once no file has its tasks, which takes as long as a member of the store is down. If it is
   * stopped, the wait rejects with ErasureIncomplete.
   */
  async wait(id: string, options: ErasureWaitOptions = {}): Promise<Erasure> {
    return complete(await this.#follow(id, ended, r.render(options, WAIT)));
  }

  /**
   * Makes an erasure select no more tasks, and resolves at once. It still erases the relatives of those that it has
   * erased, and waits up to a minute for their workers. They may all remain in files.
   */
  async stop(id: string): Promise<Erasure> {
    return erasureOf((await this.#call<Answer>("POST", `${pathOf(id)}:stop`, {})).erasure);
  }

  /** Lists the erasures and dry runs, the newest first. */
  async *list(): AsyncGenerator<Erasure, void, undefined> {
    for await (const raw of this.#pages<WireErasure>("/erasures", "erasures", {})) yield erasureOf(raw);
  }

  /**
   * Lists the names of the offloaded objects that an erasure's tasks named, once it is no longer running. The server
   * cannot delete them. Those of a dry run are still in use.
   */
  async *objects(id: string, options: ErasureWaitOptions = {}): AsyncGenerator<string, void, undefined> {
    await this.#follow(id, counted, r.render(options, WAIT));
    yield* this.#pages<string>(pathOf(id), "objects", { includeObjects: "true" });
  }

  /** Reads an erasure until it has reached a state. It outlasts a failover. */
  async #follow(id: string, reached: (erasure: Erasure) => boolean, limits: Limits): Promise<Erasure> {
    const end = now() + (limits.timeout ?? Infinity);
    let answeredAt = now();
    let erasure: Erasure | undefined;
    for (let pause = FIRST_PAUSE; ; pause = Math.min(2 * pause, LAST_PAUSE)) {
      try {
        erasure = erasureOf((await this.#call<Answer>("GET", pathOf(id), undefined, limits.signal)).erasure);
        if (reached(erasure)) return erasure;
        answeredAt = now();
      } catch (error) {
        if (!retryable(error)) throw error;
        error.message += `; erasure ${id} goes on`;
        if (now() - answeredAt > OUTAGE) throw error;
      }
      if (now() >= end) throw new WaitTimeout(`erasure ${id} goes on, and is ${describe(erasure)}`);
      await sleep(Math.min(pause, end - now()));
    }
  }

  async *#pages<T>(path: string, field: string, fixed: Record<string, string>): AsyncGenerator<T, void, undefined> {
    let pageToken = "";
    do {
      const query = new URLSearchParams({ ...fixed, pageToken });
      const page = await this.#call<r.Fields>("GET", `${path}?${query.toString()}`);
      yield* page[field] as T[];
      pageToken = page.nextPageToken as string;
    } while (pageToken);
  }

  #call<T>(method: string, path: string, body?: object, signal?: AbortSignal): Promise<T> {
    const { transport } = this.#client.connection;
    return transport.request(method, transport.root + path, body, { needs: ["erasure"], signal });
  }
}
