import type { Client } from "./client.js";
import { hasReason } from "./errors.js";
import { infoOf, STATES, type TaskInfo, type TaskState } from "./info.js";
import { attempts, retry, type Retry } from "./options.js";
import * as r from "./rules.js";
import type { Duration } from "./rules.js";
import { advise, warn } from "./warnings.js";
import type * as wire from "./wire.js";

interface Values {
  leaseTime: Duration;
  maxAttempts: number;
  retry: Retry;
  timeout: Duration;
  timeToLive: Duration;
  keepResult: Duration;
  keepCompleted: Duration;
  keepCompletedBytes: number;
  partitions: number;
  /** Tasks per second, over all workers. */
  rateLimit: number;
  /** How many tasks `rateLimit` lets through at once; by default those of one second. */
  rateBurst: number;
  /** Tasks per second for each `fairnessKey`. */
  fairnessRateLimit: number;
  /** @deprecated Use `fairnessRateLimit`, which is the same: it does not follow `key`. */
  keyRateLimit: number;
  /** The name of a limit that it shares with other queues; see "@switchyard/sdk/limits". */
  limit: string;
  /** When task after task fails, only probes are delivered until one succeeds. With `limit`, set it on the limit. */
  breaker: boolean;
  /** Running tasks, over all workers. */
  concurrency: number;
  /** The same for each key. */
  keyConcurrency: number;
  /** Runs the tasks of each key one at a time, in order. It can be set only when the queue is created. */
  ordered: boolean;
  skipDead: boolean;
  deadMaxAge: Duration;
  deadMaxCount: number;
  deadLetterQueue: string;
  /** Applies `deadMaxAge` and `deadMaxCount` to the dead tasks that cannot move there because they have steps. */
  limitDeadRuns: boolean;
  maxLength: number;
  dropOldest: boolean;
  maxDependents: number;
  fairnessKeys: readonly { key: string; weight?: number; rateLimit?: number }[];
  keyOverrides: readonly { key: string; concurrency?: number }[];
  /** As in the HTTP API. */
  scaling: Record<string, unknown>;
}

/** The settings of a queue. null stands for the default. */
export type QueueSettings = { [Name in keyof Values]?: Values[Name] | null };

export interface QueueInfo {
  readonly name: string;
  readonly paused: boolean;
  readonly counts: Readonly<Record<(typeof COUNTS)[number], number>>;
  /** All that the HTTP API returns, such as `settings`, `stats` and `pollers`. */
  readonly raw: Record<string, unknown>;
}

export interface TaskFilter {
  /** By default, all that have not ended, and the dead ones. */
  states?: readonly TaskState[];
  kinds?: readonly string[];
  key?: string;
  fairnessKey?: string;
  addedAfter?: Date;
  addedBefore?: Date;
  errorContains?: string;
  /** It never matches an encrypted or offloaded payload. */
  payloadContains?: string;
  /** The step at which the task waits, or has last failed. A * at the end stands for any text. */
  step?: string;
  /** Leaves out the tasks that a step has started. */
  noChildren?: boolean;
}

export interface TaskListOptions {
  /**
   * When a search with `payloadContains` ends, this gets the number of tasks that it has left out because their payloads
   * are encrypted or offloaded, or undefined if the server has not counted them. Without it, some cause a warning.
   */
  onUnreadable?: (count: number | undefined) => void;
}

const COUNTS = ["ready", "delayed", "retrying", "held", "leased", "dead"] as const;
const count = r.integer(0);

const SETTINGS: r.Rules<Values> = {
  leaseTime: r.duration,
  maxAttempts: attempts,
  retry,
  timeout: r.duration,
  timeToLive: r.duration,
  keepResult: r.duration,
  keepCompleted: r.duration,
  keepCompletedBytes: count,
  partitions: count,
  rateLimit: r.number,
  rateBurst: count,
  fairnessRateLimit: r.number,
  keyRateLimit: r.number,
  limit: r.text,
  breaker: r.flag,
  concurrency: count,
  keyConcurrency: count,
  ordered: r.flag,
  skipDead: r.flag,
  deadMaxAge: r.duration,
  deadMaxCount: count,
  deadLetterQueue: r.text,
  limitDeadRuns: r.flag,
  maxLength: count,
  dropOldest: r.flag,
  maxDependents: count,
  fairnessKeys: r.list((entry) => r.render(entry, { key: r.text, weight: r.number, rateLimit: r.number })),
  keyOverrides: r.list((entry) => r.render(entry, { key: r.text, concurrency: count })),
  scaling: r.object,
};

const FILTER: r.Rules<TaskFilter> = {
  states: r.list(r.choice([...STATES], "TASK_STATE_")),
  kinds: r.list(r.text),
  key: r.text,
  fairnessKey: r.text,
  addedAfter: r.moment,
  addedBefore: r.moment,
  errorContains: r.text,
  payloadContains: r.text,
  step: r.text,
  noChildren: r.flag,
};

interface Entry extends r.Fields {
  queue: { name: string; paused: boolean; warnings?: string[] };
  counts?: Record<string, string>;
}

function configOf(settings: QueueSettings): r.Fields {
  const fields = r.render(settings, SETTINGS);
  if (fields.keyRateLimit) warn("keyRateLimit follows fairnessKey, not key; use fairnessRateLimit");
  for (const [name, value] of Object.entries(settings)) if (value === null) fields[name] = null;
  const { fairnessRateLimit: keyRateLimit, ...config } = fields;
  return keyRateLimit === undefined ? config : { ...config, keyRateLimit };
}

/** Prints what the server says about settings that have no effect. */
function warnOf({ queue }: Partial<Entry>): void {
  for (const text of queue?.warnings ?? []) warn(`queue ${queue?.name ?? ""}: ${text}`);
}

function queueOf(raw: Entry): QueueInfo {
  const counts = Object.fromEntries(COUNTS.map((name) => [name, Number(raw.counts?.[name] ?? 0)]));
  return Object.defineProperty({ name: raw.queue.name, paused: raw.queue.paused, counts }, "raw", {
    value: raw,
  }) as QueueInfo;
}

/** The queues of a client's namespace. Adding a task creates its queue, so you need these only for settings. */
export class Queues {
  readonly #client: Client;

  /** @internal */
  constructor(client: Client) {
    this.#client = client;
  }

  /** Creates a queue, or changes these settings of the one that exists. */
  async create(queue: string, settings: QueueSettings = {}): Promise<void> {
    const { transport } = this.#client.connection;
    try {
      warnOf(await transport.request("POST", `${transport.root}/queues`, { queue, config: configOf(settings) }));
    } catch (error) {
      if (!hasReason(error, "QUEUE_ALREADY_EXISTS")) throw error;
      await this.update(queue, settings);
    }
  }

  /** Changes these settings, and leaves the others. */
  async update(queue: string, settings: QueueSettings): Promise<void> {
    const config = configOf(settings);
    if (Object.keys(config).length) warnOf(await this.#call("PATCH", queue, "", { config }));
  }

  /** Returns a queue's state and the counts of its tasks. */
  async describe(queue: string): Promise<QueueInfo> {
    return queueOf(await this.#call("GET", queue));
  }

  /** Lists the queues of the namespace. */
  async *list(): AsyncGenerator<QueueInfo, void, undefined> {
    const { transport } = this.#client.connection;
    for await (const entry of transport.pages<Entry>(`${transport.root}/queues`, "queues")) yield queueOf(entry);
  }

  /** Says whether the queue is behind, and why. */
  async explain(queue: string): Promise<{ behind: boolean; cause: string; summary: string } & Record<string, unknown>> {
    return (await this.#call<{ explanation: never }>("GET", queue, "/explanation")).explanation;
  }

  /** Stops the delivery of tasks. They can still be added. */
  async pause(queue: string): Promise<void> {
    await this.#call("POST", queue, ":pause", {});
  }

  /** Resumes the delivery of tasks. */
  async resume(queue: string): Promise<void> {
    await this.#call("POST", queue, ":resume", {});
  }

  /**
   * Removes the tasks that wait, and returns their number. `keepStarted` spares those that have recorded a step.
   * In strict mode, the dead letters of a dead-letter queue stay by default, unless you set `includeDead`.
   */
  async purge(
    queue: string,
    options: { includeDead?: boolean; keepDeadLetters?: boolean; keepStarted?: boolean } = {},
  ): Promise<number> {
    const { keepDeadLetters, ...body } = r.render(options, {
      includeDead: r.flag,
      keepDeadLetters: r.flag,
      keepStarted: r.flag,
    });
    const undecided = keepDeadLetters === undefined && !body.includeDead;
    if (undecided ? this.#client.strict : keepDeadLetters) {
      await this.#client.connection.transport.serverInfo(undefined, ["keep_dead_letters"]);
      body.keepDeadLetters = true;
    } else if (undecided) {
      const dead = await this.tasks(queue, { states: ["dead"] })
        .next()
        .catch(() => undefined); // It is only for a warning.
      if (dead?.value && dead.value.state !== "dead") advise(`purge removes the dead letters in ${queue}`);
    }
    return Number((await this.#call<{ purged: string }>("POST", queue, ":purge", body)).purged);
  }

  /** A queue that has tasks needs `force`. */
  async delete(queue: string, options: { force?: boolean } = {}): Promise<void> {
    await this.#call("DELETE", queue, r.render(options, { force: r.flag }).force ? "?force=true" : "");
  }

  /** Lists the tasks of a queue that match the filter. */
  async *tasks(
    queue: string,
    filter: TaskFilter = {},
    options: TaskListOptions = {},
  ): AsyncGenerator<TaskInfo, void, undefined> {
    const counts: unknown[] = [];
    try {
      yield* this.#tasks(queue, filter, (page) => counts.push(page.unreadablePayloads));
    } finally {
      if (counts.length && filter.payloadContains) {
        const sum = counts.reduce<number>((total, n) => total + Number(n ?? 0), 0);
        if (options.onUnreadable) options.onUnreadable(counts.includes(undefined) ? undefined : sum);
        else if (sum)
          warn(`the search could not read ${String(sum)} encrypted, offloaded or unrestored values in ${queue}`);
      }
    }
  }

  async *#tasks(
    queue: string,
    filter: TaskFilter,
    onPage: (page: r.Fields) => void,
  ): AsyncGenerator<TaskInfo, void, undefined> {
    const { transport } = this.#client.connection;
    const query = new URLSearchParams({ includePayloads: "true" });
    for (const [name, values] of Object.entries(r.render(filter, FILTER))) {
      for (const value of [values].flat()) query.append(`filter.${name}`, value as string);
    }
    for await (const task of transport.pages<wire.Task>(transport.path(queue, "/tasks"), "tasks", query, onPage)) {
      const info = (await this.#client.values?.infoOf(task)) ?? infoOf(task);
      // Lists have no results.
      yield info.state !== "completed"
        ? info
        : await this.#client
            .handleOf({ queue }, task.id, { key: task.key })
            .info()
            .catch((error: unknown) => {
              if (!hasReason(error, "TASK_NOT_FOUND")) throw error;
              return info;
            });
    }
  }

  /**
   * Runs dead tasks again, by default all, and returns their number.
   * `skipHandled` leaves those whose caller has gone on without them, or whose failure handler has run.
   */
  async redrive(
    queue: string,
    options: { ids?: readonly string[]; toQueue?: string; skipHandled?: boolean } = {},
  ): Promise<number> {
    const body = r.render(options, { ids: r.list(r.uuid), toQueue: r.queueName, skipHandled: r.flag });
    if (options.ids?.length === 0) return 0;
    return Number(
      (await this.#call<{ redriven: string }>("POST", queue, "/dead:redrive", { all: !body.ids, ...body })).redriven,
    );
  }

  #call<T>(method: string, queue: string, rest = "", body?: object): Promise<T> {
    const { transport } = this.#client.connection;
    return transport.request(method, transport.path(queue, rest), body);
  }
}
