// Runs handlers in the test's own event loop, until no task is left for them.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Client } from "../client.js";
import { ServerError, SwitchyardError } from "../errors.js";
import { type Failure, failureOf, type Progress, progressOf } from "../info.js";
import type { Job } from "../job.js";
import * as r from "../rules.js";
import type { Handler } from "../task.js";
import { NotRetryable } from "../verdicts.js";
import type * as wire from "../wire.js";
import { execute, type JobMiddleware } from "../worker/execute.js";
import { RunningJob } from "../worker/job.js";
import { handlerList } from "../worker/options.js";
import { actionOf, kindGroups, reportBody } from "../worker/requests.js";

const MAX_ATTEMPTS = 10_000;
const MAX_RUNS_OF_ONE = 100;
const KEEP = "365d";

/** Its store is set while a handler runs. */
const draining = new AsyncLocalStorage<{ running: boolean }>();

function deadlock(): Error | undefined {
  if (!draining.getStore()?.running) return undefined;
  return new NotRetryable("drain runs one handler at a time, so none can wait for a task; use `after`, or a Worker");
}

export interface DrainOptions {
  /** Advances the clock to each delayed task and retry; true by default. */
  skipDelays?: boolean;
  /** Without it, a task that dies makes `drain` reject. */
  allowDead?: boolean;
  middleware?: readonly JobMiddleware[];
}

/** One run of a handler. */
export interface Attempt {
  readonly job: Job;
  /** "released" is a Snooze. */
  readonly verdict: "completed" | "failed" | "dead" | "released";
  readonly result?: unknown;
  readonly error?: Failure;
  /** What the handler has thrown. */
  readonly thrown?: unknown;
  /** That of a RetryAfter or Snooze, in milliseconds. */
  readonly delay?: number;
  readonly progress: readonly Progress[];
}

export async function advance(client: Client, by: r.Duration): Promise<void> {
  await client.connection.transport.request("POST", "/v1/clock:advance", { by: r.duration(by) });
}

export class Drain {
  private readonly handlers: Map<string, Handler>;
  private readonly options: DrainOptions;
  private readonly attempts: Attempt[] = [];
  private readonly runs = new Map<string, number>();
  /** The clock has moved for a rate limit since the last attempt. */
  private paced = false;

  constructor(
    private readonly client: Client,
    handlers: readonly Handler[],
    options: DrainOptions,
  ) {
    this.handlers = r.render({ handlers: (handlers as unknown) ?? [] }, { handlers: handlerList }).handlers as never;
    if (!this.handlers.size) throw new SwitchyardError("drain needs handlers, as in drain([task.handle(run)])");
    this.options = r.render(options, { skipDelays: r.flag, allowDead: r.flag, middleware: r.list(r.callable) });
  }

  async run(): Promise<Attempt[]> {
    const { limits } = await this.client.connection.transport.serverInfo();
    for (let settled = false; ;) {
      const before = this.attempts.length;
      for await (const [queue, task] of this.poll()) await this.attempt(queue, task, limits.resultBytes);
      if (this.attempts.length > before) settled = this.paced = false;
      else if (!settled) {
        await advance(this.client, 0); // Dependents are released in the background.
        settled = true;
      } else {
        const delay = this.options.skipDelays === false ? undefined : await this.nextDelay();
        if (delay === undefined) break;
        await advance(this.client, delay);
      }
    }
    const dead = this.options.allowDead ? undefined : this.attempts.find(({ verdict }) => verdict === "dead");
    if (!dead) return this.attempts;
    const problem = `${dead.job.kind} ${dead.job.id} is dead: ${dead.error?.message}; pass allowDead if it should be`;
    throw new SwitchyardError(problem, { cause: dead.thrown });
  }

  /** Yields a task of each queue that has one. */
  private async *poll(): AsyncGenerator<[string, wire.Leased]> {
    const { queues, connection } = this.client;
    for await (const { name, raw } of queues.list()) {
      // Skipping a delay must not expire what the test is about to look at.
      const { config = {} } = raw.queue as { config?: object };
      if (!("keepResult" in config || "keepCompleted" in config)) {
        await queues.update(name, { keepResult: KEEP, keepCompleted: KEEP });
      }
      for (const kinds of kindGroups(this.handlers.keys())) {
        const poll = { identity: "drain", wait: "0s", leaseTime: "3600s", kinds, onlyKinds: true };
        const path = connection.transport.path(name, "/tasks:poll");
        for (const task of (await connection.transport.request<wire.Polled>("POST", path, poll)).tasks)
          yield [name, task];
      }
    }
  }

  private async attempt(queue: string, task: wire.Leased, resultBytes: number): Promise<void> {
    const runs = (this.runs.get(task.id) ?? 0) + 1;
    this.runs.set(task.id, runs);
    if (runs > MAX_RUNS_OF_ONE || this.attempts.length >= MAX_ATTEMPTS) {
      const count = runs > MAX_RUNS_OF_ONE ? `${runs - 1} runs of ${task.kind}` : `${MAX_ATTEMPTS} attempts`;
      throw new SwitchyardError(`tasks are still left after ${count}; try skipDelays: false`);
    }

    const { client } = this;
    const progress: Progress[] = [];
    const record = (_: number, report: wire.Progress): void => void progress.push(progressOf(report));
    const job = new RunningJob({ client, stopCode: () => undefined, progress: record, progressGap: 0 }, 0, queue, task);
    const handler = this.handlers.get(task.kind) as Handler;
    let thrown: unknown;
    const call = { handler, middleware: this.options.middleware ?? [], job, payload: task, resultBytes };
    const state = { running: true };
    client.connection.deadlock = deadlock;
    const outcome = await draining.run(state, () => execute(call, (error) => (thrown = error)));
    state.running = false;

    const last = outcome.verdict === "failed" && task.attempt === task.maxAttempts;
    this.attempts.push({
      ...{ job, thrown, progress, delay: outcome.delay },
      verdict: last ? "dead" : outcome.verdict === "stopped" ? "released" : outcome.verdict,
      result: outcome.result && (JSON.parse(outcome.result) as unknown),
      error: outcome.error && failureOf(outcome.error),
    });
    const { transport } = client.connection;
    const path = transport.path(queue, `/tasks:${actionOf(outcome)}`);
    const [answer] = await transport.batch(path, [{ task, outcome }], reportBody);
    if (answer instanceof ServerError && answer.reason !== "TASK_CANCELLED") throw answer;
  }

  private async nextDelay(): Promise<number | undefined> {
    const { queues, connection } = this.client;
    let due = Infinity;
    let pause = 0;
    for await (const { name, counts, raw } of queues.list()) {
      const { rateLimit } = (raw.queue as { config?: { rateLimit?: number } }).config ?? {};
      if (rateLimit && counts.ready) pause = Math.max(pause, 1000 / rateLimit);
      for await (const { kind = "", runAt } of queues.tasks(name, { states: ["delayed", "retrying"] })) {
        if (runAt && this.handlers.has(kind)) due = Math.min(due, runAt.getTime());
      }
    }
    if (pause && !this.paced) {
      this.paced = true;
      return pause + 2;
    }
    const { now } = await connection.transport.serverInfo();
    return due === Infinity ? undefined : Math.max(due - Date.parse(now), 0) + 2;
  }
}
