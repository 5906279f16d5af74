// Runs handlers in the test's own event loop, until no task is left for them.
import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import type { Client } from "../client.js";
import type { Caller } from "../connection.js";
import { ServerError, SwitchyardError } from "../errors.js";
import { type Failure, failureOf, type Progress, progressOf } from "../info.js";
import type { Job, LogLevel } from "../job.js";
import * as r from "../rules.js";
import type { Handler } from "../task.js";
import { NotRetryable } from "../verdicts.js";
import { advise, report, warn } from "../warnings.js";
import * as wire from "../wire.js";
import { BatchCall } from "../worker/batch-call.js";
import type { Origin } from "../worker/context.js";
import { execute, type JobMiddleware } from "../worker/execute.js";
import { callHook, type Hooks } from "../worker/hooks.js";
import { RunningJob, type JobRuntime } from "../worker/job.js";
import { taskLogs } from "../worker/log.js";
import { LogSender } from "../worker/log-sender.js";
import type { Outcome, Stored } from "../worker/messages.js";
import { handlerList } from "../worker/options.js";
import {
  actionOf,
  holdBody,
  isLast,
  isLastRetry,
  kindGroups,
  reportBody,
  stepSupport,
  timedOut,
  unreadWarning,
} from "../worker/requests.js";
import type { Clock } from "./clock.js";

const MAX_ATTEMPTS = 10_000;
const MAX_RUNS_OF_ONE = 100;
const MAX_SUSPENSIONS = 1000;
const KEEP = "365d";
const USUAL_KEEP = 3600_000;

export interface DrainOptions extends Hooks {
  /** Advances the clock to each task that only waits for time, as in `steps.sleep`; true by default. */
  skipDelays?: boolean;
  /** Without it, a task that dies makes `drain` reject. */
  allowDead?: boolean;
  middleware?: readonly JobMiddleware[];
  /** Starts a handler again after each of its steps, which shows whether it can be replayed. */
  restartAfterSteps?: boolean;
  /** As for a worker, but true by default. */
  taskLogs?: boolean | LogLevel;
}

/** One run of a handler. */
export interface Attempt {
  readonly job: Job;
  /** "released" is a Snooze or a suspension. */
  readonly verdict: "completed" | "failed" | "dead" | "released";
  /** The step at which the task was suspended. */
  readonly suspendedAt?: string;
  readonly result?: unknown;
  readonly error?: Failure;
  /** What the handler has thrown. */
  readonly thrown?: unknown;
  /** That of a RetryAfter or Snooze, in milliseconds. */
  readonly delay?: number;
  readonly progress: readonly Progress[];
}

type Ended = { task: wire.Leased; outcome: Outcome } & Pick<Attempt, "job" | "thrown" | "progress">;

export class Drain {
  private readonly handlers: Map<string, Handler>;
  private readonly options: DrainOptions;
  private readonly attempts: Attempt[] = [];
  private readonly runs = new Map<string, number>();
  private readonly suspensions = new Map<string, number>();
  private resultBytes = 0;
  private features: string[] = [];

  constructor(
    private readonly client: Client,
    private readonly clock: Clock,
    /** The dead tasks that earlier drains have seen. */
    private readonly seenDead: Set<string>,
    private readonly origin: Origin,
    handlers: readonly Handler[],
    options: DrainOptions,
  ) {
    this.handlers = r.render({ handlers: (handlers as unknown) ?? [] }, { handlers: handlerList }).handlers as never;
    if (!this.handlers.size) throw new SwitchyardError("drain needs handlers, as in drain([task.handle(run)])");
    this.options = r.render(options, {
      skipDelays: r.flag,
      allowDead: r.flag,
      restartAfterSteps: r.flag,
      taskLogs,
      onCompleted: r.callable,
      onFailed: r.callable,
      middleware: r.list(r.callable),
    });
  }

  async run(): Promise<Attempt[]> {
    const { limits, features } = await this.client.connection.transport.serverInfo();
    this.resultBytes = limits.resultBytes;
    this.features = features;
    await this.work();
    const deaths = this.attempts
      .filter(({ verdict }) => verdict === "dead")
      .map(({ job, error, thrown }) => ({ name: `${job.kind} ${job.id}`, error, thrown }));
    const { queues } = this.client;
    for await (const { name } of queues.list()) {
      for await (const { id, kind = "", error, raw } of queues.tasks(name, { states: ["dead"] })) {
        if (raw.death?.attempts || !this.handlers.has(kind) || this.seenDead.has(id)) continue;
        this.seenDead.add(id);
        deaths.push({ name: `${kind} ${id}`, error, thrown: undefined });
      }
    }
    const [dead] = deaths;
    if (!dead || this.options.allowDead) return this.attempts;
    const problem = `${dead.name} is dead: ${dead.error?.message}; pass allowDead if it should be`;
    throw new SwitchyardError(problem, { cause: dead.thrown });
  }

  /** Runs tasks until `isDone` holds or none is left, and reports whether it holds. */
  private async work(isDone?: () => Promise<unknown>): Promise<boolean> {
    for (let settled = false, looked = false, waited = 0; !(await isDone?.());) {
      const before = this.attempts.length;
      for await (const [queue, tasks] of this.poll()) if (tasks.length) await this.attempt(queue, tasks);
      if (this.attempts.length > before) {
        settled = false;
        looked = false;
        waited = 0;
      } else if (looked) return false;
      else if (!settled) {
        await this.clock.advance(0); // Dependents are released in the background.
        settled = true;
      } else {
        const wait = this.options.skipDelays === false ? Infinity : await this.clock.nextWait(this.handlers, waited);
        // The clock also runs by itself, so a task may have woken up unseen. Poll once more.
        looked = wait === Infinity;
        if (looked) continue;
        await this.clock.advance(wait);
        waited += wait;
      }
    }
    return true;
  }

  /** Yields the tasks for one call at a time, from all queues except those that only keep dead letters. */
  private async *poll(): AsyncGenerator<[string, wire.Leased[]]> {
    type Config = { keepResult?: string; keepCompleted?: string; deadLetterQueue?: string };
    const { queues, strict } = this.client;
    const singles = [...this.handlers].flatMap(([kind, { batch }]) => (batch ? [] : kind));
    const configs = new Map<string, Config>();
    for await (const { name, raw } of queues.list()) configs.set(name, (raw.queue as { config?: Config }).config ?? {});
    const letters = new Set([...configs.values()].map((config) => config.deadLetterQueue));
    for (const { task } of this.handlers.values()) letters.delete(task.queue);
    for (const [name, { keepResult, keepCompleted }] of configs) {
      if (letters.has(name)) continue;
      // Skipping a delay must not expire what the test is about to look at.
      if (!strict && !keepResult && !keepCompleted)
        await queues.update(name, { keepResult: KEEP, keepCompleted: KEEP });
      else if (!strict && this.clock.skipped > USUAL_KEEP && wire.ms(keepResult) === r.span(KEEP)) {
        advise("drain has kept results for over an hour, after which they expire by default");
      }
      for (const kinds of kindGroups(singles)) yield [name, await this.lease(name, kinds, 1)];
      for (const [kind, { batch }] of this.handlers) {
        if (!batch) continue;
        const tasks = await this.lease(name, [kind], batch.size, batch.oneRequest);
        for (const task of tasks.filter(isLastRetry)) yield [name, [task]];
        yield [name, tasks.filter((task) => !isLastRetry(task))];
      }
    }
  }

  /** Leases up to so many ready tasks. One poll may not bring all. */
  private async lease(queue: string, kinds: string[], count: number, oneRequest = false): Promise<wire.Leased[]> {
    const { transport } = this.client.connection;
    const { journalVersion, missingFeatures } = stepSupport(this.features);
    const path = transport.path(queue, "/tasks:poll");
    const poll = { identity: "drain", wait: "0s", leaseTime: "3600s", kinds, onlyKinds: true, journalVersion };
    const leased: wire.Leased[] = [];
    // The server may form the batch. A poll then counts batches, so the first one asks for one.
    let batches = oneRequest && this.features.includes("limits") ? { [kinds[0] as string]: count } : undefined;
    while (leased.length < count) {
      const { tasks } = await transport.request<wire.Polled>("POST", path, {
        ...poll,
        batches,
        maxTasks: batches ? 1 : count - leased.length,
      });
      if (!tasks.length) break;
      for (const task of tasks) leased.push({ ...task, missingFeatures });
      if (tasks[0]?.batch !== undefined) break;
      batches = undefined;
    }
    return leased;
  }

  private countRun(task: wire.Leased): void {
    const runs = (this.runs.get(task.id) ?? 0) + 1;
    this.runs.set(task.id, runs);
    const suspensions = this.suspensions.get(task.id) ?? 0;
    const endless = runs - suspensions > MAX_RUNS_OF_ONE || suspensions > MAX_SUSPENSIONS;
    if (endless || Math.max(this.attempts.length, this.runs.size - 1) >= MAX_ATTEMPTS) {
      const count = endless ? `${runs - 1} runs of ${task.kind}` : `${MAX_ATTEMPTS} attempts`;
      throw new SwitchyardError(`tasks are still left after ${count}; try skipDelays: false`);
    }
  }

  /** Runs one task, or one batch. */
  private async attempt(queue: string, tasks: wire.Leased[]): Promise<void> {
    for (const task of tasks) this.countRun(task);
    const handler = this.handlers.get((tasks[0] as wire.Leased).kind) as Handler;
    const caller = new Waits((isDone) => this.work(isDone));
    const calls = tasks.map((task) => this.prepare(queue, task, caller));
    const jobs = calls.map(({ job }) => job);
    const batch = handler.batch && this.origin.run(caller, () => new BatchCall(handler, jobs));
    const ended = await Promise.all(calls.map(({ run }) => run(batch)));
    await caller.end();
    for (const one of ended) await this.record(queue, one);
  }

  private async record(queue: string, { task, outcome, ...seen }: Ended): Promise<void> {
    const { suspendedAt } = outcome;
    if (suspendedAt) this.suspensions.set(task.id, (this.suspensions.get(task.id) ?? 0) + 1);
    const attempt: Attempt = {
      ...seen,
      ...(suspendedAt && { suspendedAt }),
      delay: outcome.delay,
      verdict: isLast(task, outcome) ? "dead" : outcome.verdict === "stopped" ? "released" : outcome.verdict,
      result: outcome.result && (JSON.parse(outcome.result) as unknown),
      error: outcome.error && failureOf(outcome.error),
    };
    await this.client.values?.decodeInto(attempt, { result: { json: attempt.result }, error: outcome.error });
    this.attempts.push(attempt);
    await this.report({ queue, task, outcome });
  }

  private prepare(
    queue: string,
    task: wire.Leased,
    caller: Caller,
  ): { job: RunningJob; run: (batch?: BatchCall) => Promise<Ended> } {
    const { client, handlers, resultBytes } = this;
    const handler = handlers.get(task.kind) as Handler;
    const timeout = wire.ms(task.timeout ?? (handler.task.defaults.timeout as string | undefined)) || Infinity;
    const deadline = performance.now() + timeout;
    let expired = false;
    const late = (): boolean => expired || performance.now() >= deadline;
    const stopCode = (): "timeout" | undefined => (client.strict && late() ? "timeout" : undefined);
    const progress: Progress[] = [];
    const record = (_: number, report: wire.Progress): void => void progress.push(progressOf(report));
    const log = new LogSender(client.connection.transport, queue, task.leaseToken);
    const runtime: JobRuntime = {
      ...{ client, handlers, stopCode, warn, progress: record, progressGap: 0 },
      taskLogs: this.options.taskLogs ?? true,
      test: { restarts: !!this.options.restartAfterSteps, skipped: this.clock.skipped },
      log: (_, line) => log.add(line),
    };
    const job = new RunningJob(runtime, 0, queue, task);
    const call = { handler, middleware: this.options.middleware ?? [], job, payload: task, resultBytes };

    const run = async (batch?: BatchCall): Promise<Ended> => {
      let thrown: unknown;
      let timer: NodeJS.Timeout | undefined;
      let outcome = await new Promise<Outcome>((resolve) => {
        const expire = (): void => {
          expired = true;
          job.abort("timeout");
          resolve({ verdict: "stopped" });
        };
        if (client.strict && timeout < r.MAX_TIMER) timer = setTimeout(expire, timeout);
        void this.origin.run(caller, () => execute({ ...call, batch }, (error) => (thrown = error))).then(resolve);
      });
      clearTimeout(timer);
      if (stopCode()) outcome = timedOut(timeout, outcome);
      else if (late()) advise(`${task.kind} took longer than its timeout, which drain ignores but a worker does not`);
      await log.close();
      return { task, outcome, job, thrown, progress };
    };
    return { job, run };
  }

  private async report(attempt: Stored): Promise<void> {
    const { queue, outcome } = attempt;
    const { transport } = this.client.connection;
    if (outcome.hold) await transport.request("POST", transport.path(queue, ":hold"), holdBody(outcome));
    const [answer] = await transport.batch(transport.path(queue, `/tasks:${actionOf(outcome)}`), [attempt], reportBody);
    if (!(answer instanceof ServerError) && answer?.unreadMessages)
      report(unreadWarning(attempt.task, answer.unreadMessages));
    // After a timeout, the server may have failed the attempt by itself.
    if (!(answer instanceof ServerError) || outcome.imposed) await callHook(this.options, attempt, this.client.values);
    else if (answer.reason !== "TASK_CANCELLED") throw answer;
  }
}

/** Runs the other tasks while a handler waits for one of them. */
class Waits implements Caller {
  private last = Promise.resolve(true);
  private ended = false;

  constructor(private readonly work: (isDone: () => Promise<unknown>) => Promise<boolean>) {}

  readonly waits: Caller["waits"] = async (wait, { limited, isDone }) => {
    // The wait itself reports why a task cannot be looked up.
    const over = async (): Promise<unknown> => this.ended || isDone().catch(() => true);
    this.last = this.last.then(() => this.work(over));
    if ((await this.last) || limited) return wait();
    throw new NotRetryable("the handler waits for a task that drain cannot finish; is its handler missing?");
  };

  async end(): Promise<void> {
    this.ended = true;
    await this.last;
  }
}
