import type { Client } from "./client.js";
import { hasReason, InvalidInput } from "./errors.js";
import type { TaskHandle } from "./handle.js";
import { DEFAULTS, type TaskDefaults } from "./options.js";
import * as r from "./rules.js";
import { newId, Prepared, type Task } from "./task.js";
import { backoff, now, sleep } from "./retries.js";

/** When a schedule fires. It needs `cron` or `every`. */
export interface ScheduleOptions {
  cron?: string;
  /** An IANA name for `cron`; UTC by default. */
  timeZone?: string;
  every?: r.Duration;
  startAt?: Date;
  endAt?: Date;
  jitter?: r.Duration;
  /** Which fires still run after an outage; by default the last one. */
  missed?: "one" | "skip" | "all";
  maxMissed?: number;
  grace?: r.Duration;
  /** What happens if the previous task has not ended. */
  overlap?: "allow" | "skip" | "replace";
  /** The options of its tasks. */
  task?: TaskDefaults;
}

export interface Schedule {
  readonly queue: string;
  readonly name: string;
  /** @internal */
  readonly task: Prepared;
  /** @internal */
  readonly times: r.Fields;
}

export interface ScheduleInfo {
  readonly queue: string;
  readonly name: string;
  readonly paused: boolean;
  readonly description: string;
  readonly nextFires: readonly Date[];
  /** All that the HTTP API returns. */
  readonly raw: Record<string, unknown>;
}

const TIMES: r.Rules<ScheduleOptions> = {
  cron: r.text,
  timeZone: r.text,
  every: r.duration,
  startAt: r.moment,
  endAt: r.moment,
  jitter: r.duration,
  missed: r.choice(["one", "skip", "all"], "MISSED_"),
  maxMissed: r.integer(1),
  grace: r.duration,
  overlap: r.choice(["allow", "skip", "replace"], "OVERLAP_"),
  task: (value) => r.render(value, DEFAULTS),
};

/** @internal */
export function declare(definition: Task, name: string, input: unknown, options: ScheduleOptions): Schedule {
  const { task: taskOptions, ...times } = r.render(options, TIMES);
  if ("cron" in times === "every" in times) throw new InvalidInput(`schedule ${name} needs either cron or every`);
  const task = new Prepared(definition, input, (taskOptions as r.Fields | undefined) ?? {});
  return { queue: task.queue, name: r.text(name), task, times };
}

/** The schedules of a client's namespace. */
export class Schedules {
  readonly #client: Client;

  /** @internal */
  constructor(client: Client) {
    this.#client = client;
  }

  /** Creates a schedule, or replaces the one with its queue and name. It prints the server's warnings. */
  async put(schedule: Schedule, options: { owner?: string } = {}): Promise<void> {
    r.expect(!!(schedule as Partial<Schedule> | null)?.times, "what task.schedule() returns", schedule);
    const { queue, name, task, times } = schedule;
    await task.check(this.#client.strict, `the input of schedule ${name}`);
    const payloads = await this.#client.values?.encodeInputs([task], this.#client.connection.namespace);
    const spec = { ...times, task: JSON.parse(task.encode(payloads, { id: undefined })) as unknown };
    const body = { spec, ...r.render(options, { owner: r.queueName }) };
    const put = await this.#call<{ schedule?: { warnings?: string[] } }>("POST", queue, name, ":put", body);
    for (const warning of put.schedule?.warnings ?? []) {
      console.warn("switchyard: schedule %s/%s: %s", queue, name, warning);
    }
  }

  /** Lists the schedules of a queue, or of all. */
  async *list(queue = ""): AsyncGenerator<ScheduleInfo, void, undefined> {
    type Entry = Omit<ScheduleInfo, "nextFires"> & { nextFires: string[] };
    const { transport } = this.#client.connection;
    const query = new URLSearchParams({ queue });
    for await (const raw of transport.pages<Entry>(`${transport.root}/schedules`, "schedules", query)) {
      const { queue, name, paused, description } = raw;
      const info = { queue, name, paused, description, nextFires: raw.nextFires.map((time) => new Date(time)) };
      yield Object.defineProperty(info, "raw", { value: raw }) as unknown as ScheduleInfo;
    }
  }

  /** Stops a schedule from adding tasks. */
  async pause(queue: string, name: string): Promise<void> {
    await this.#call("POST", queue, name, ":pause", {});
  }

  /** Resumes a schedule. The runs that it missed while paused are skipped. */
  async resume(queue: string, name: string): Promise<void> {
    await this.#call("POST", queue, name, ":resume", {});
  }

  /** Fires a schedule now, and waits up to `requestTimeout` until its task is in the queue. */
  async run(queue: string, name: string): Promise<TaskHandle> {
    const fired = await this.#call<{ taskId: string; key?: string }>("POST", queue, name, ":run", { taskId: newId() });
    const handle = this.#client.handleOf({ queue }, fired.taskId, { key: fired.key });
    // The fire is stored, so no error of a lookup may fail this call.
    const missing = (error: unknown): boolean => hasReason(error, "TASK_NOT_FOUND");
    const deadline = this.#client.connection.transport.deadline();
    for (let tries = 0; now() < deadline && (await handle.info().then(() => false, missing)); tries++) {
      await sleep(backoff(tries));
    }
    return handle;
  }

  /** Deletes a schedule. The tasks that it has added stay. */
  async delete(queue: string, name: string): Promise<void> {
    await this.#call("DELETE", queue, name, "");
  }

  #call<T>(method: string, queue: string, name: string, action: string, body?: object): Promise<T> {
    // A URL would take these for the queue itself.
    r.expect(!/^\.{0,2}$/.test(r.text(name)), "the name of a schedule", name);
    const { transport } = this.#client.connection;
    return transport.request(method, transport.path(queue, `/schedules/${encodeURIComponent(name)}${action}`), body);
  }
}
