import { setTimeout as sleep } from "node:timers/promises";
import { MessageChannel, type Worker as Thread } from "node:worker_threads";
import type { Client } from "../client.js";
import { InvalidInput, messageOf, ServerError, ServerTooOld, SwitchyardError } from "../errors.js";
import * as r from "../rules.js";
import * as wire from "../wire.js";
import { claimChildren, isolationOf, isWorkerChild, serveParent } from "./child.js";
import { Executor } from "./executor.js";
import { callHook } from "./hooks.js";
import { putLimits } from "./limits.js";
import { writeLog } from "./logger.js";
import type { FromThread, Level, Order, Plan, Problem, Stored, ToThread } from "./messages.js";
import { type Config, configOf, type WorkerOptions } from "./options.js";
import { expectRun, takeSignals } from "./process.js";
import { keepSchedules } from "./schedules.js";
import { captureImposed, FLUSH_LIMIT } from "./sentry.js";
import { spawnThread } from "./spawn.js";

const TOKEN_EVERY = 1000;
const MAX_HOOKS = 100_000;

/** Runs handlers. A thread of its own polls, renews leases and reports, so a busy event loop loses no task. */
export class Worker {
  readonly #client: Client;
  readonly #config: Config;
  readonly #started: () => void;
  #running: Promise<void> | undefined;
  #thread: Thread | undefined;
  #stopping = false;
  #healthProblem = "";
  readonly #hooks = new Set<Promise<void>>();
  /** Ends a run whose thread has not started. */
  #giveUp: (() => void) | undefined;

  constructor(client: Client, options: WorkerOptions) {
    r.expect(typeof (client as Partial<Client> | null)?.addMany === "function", "a Client before the options", client);
    this.#client = client;
    this.#config = configOf(options);
    this.#started = expectRun();
  }

  /**
   * Works until it is stopped, and outlasts outages of the server. Without a `signal`, SIGTERM and SIGINT stop it,
   * and `killAfter` later they end the process, unless the program listens for them too.
   * It rejects if the server refuses the worker, or if the stop has left a handler running or an outcome unreported.
   */
  async run(options: { signal?: AbortSignal } = {}): Promise<void> {
    const { signal } = r.render(options, { signal: r.signal }) as typeof options;
    this.#started();
    if (this.#running) throw new InvalidInput("the worker is running already");
    if (isWorkerChild) return (this.#running = serveParent(this.#client, this.#config));
    if (signal?.aborted) return;

    const isolated = this.#config.isolation === "process";
    const releaseChildren = isolated ? claimChildren(this.#config, this.#client) : undefined;
    const stop = (): void => void this.stop();
    const hurry = (): void => void this.stop({ now: this.#stopping });
    signal?.addEventListener("abort", stop);
    const warn = (message: string): void => this.#log("warn", message);
    const releaseSignals = signal ? undefined : takeSignals(hurry, Math.min(this.#config.killAfter, r.MAX_TIMER), warn);
    this.#stopping = false;
    this.#healthProblem = "";
    try {
      this.#running = this.#work();
      await this.#running;
    } finally {
      signal?.removeEventListener("abort", stop);
      releaseSignals?.();
      releaseChildren?.();
      this.#running = this.#thread = undefined;
    }
  }

  /**
   * For a liveness probe, so it does not depend on the server. It is false unless `run` is under way, and when only a
   * restart helps: the worker is full of stuck handlers, or has had no child process for two minutes.
   */
  get alive(): boolean {
    return !!this.#running && !this.#healthProblem;
  }

  /** Takes no more tasks, and waits until `run` has ended. With `now`, handlers' signals are aborted at once. */
  async stop(options: { now?: boolean } = {}): Promise<void> {
    const now = r.render(options, { now: r.flag }).now === true;
    this.#stopping = true;
    this.#giveUp?.();
    this.#tell({ type: "stop", now });
    await this.#running?.catch(() => undefined); // `run` has the error.
  }

  async #work(): Promise<void> {
    const config = this.#config;
    // The plan waits for the program's schemas and token, which may never answer.
    const plan = await Promise.race([new Promise<void>((resolve) => (this.#giveUp = resolve)), this.#plan()]);
    if (!plan || this.#stopping) return;

    for (const { task } of config.handlers.values()) {
      if (config.queues.some(([name]) => name === task.queue)) continue;
      this.#log("warn", `${task.kind} is defined for the queue ${task.queue}, which \`queues\` leaves out`);
    }

    const { port1, port2 } = new MessageChannel();
    const executor = new Executor(this.#client, config, (report) => port1.postMessage(report));
    port1.on("message", (order: Order) => executor.receive(order));
    const thread = spawnThread({ plan, slotTable: executor.slotTable.memory, port: port2 });
    this.#thread = thread;

    process.on("uncaughtExceptionMonitor", executor.uncaught);
    const background = new AbortController();
    let failure: Error | undefined;
    const begin = (work: Promise<void>): void =>
      void work.catch((error: unknown) => {
        if (background.signal.aborted) return;
        failure ??= error as Error;
        return this.stop();
      });
    begin(this.#refreshToken(background.signal));
    const problem = await new Promise<Problem | undefined>((resolve) => {
      thread.on("error", (error: Error) => resolve({ message: `the worker's thread has failed: ${error.stack}` }));
      thread.on("message", (message: FromThread) => {
        if (message.type === "log") this.#log(message.level, message.message);
        else if (message.type === "done") resolve(message.problem);
        else if (message.type === "health") this.#healthProblem = message.problem;
        else if (message.type === "ready") begin(this.#declare(config, background.signal));
        else this.#announce(message.attempt, message.type === "stored");
      });
    });
    background.abort();
    port1.close();
    executor.abandon();
    process.off("uncaughtExceptionMonitor", executor.uncaught);
    await thread.terminate();
    await this.#finishHooks();

    if (failure) throw failure;
    if (problem) throw errorOf(problem);
    if (executor.busy) throw new SwitchyardError(`handlers that ignore job.signal are still running: ${executor.busy}`);
  }

  #announce(attempt: Stored, withHook: boolean): void {
    const call = async (): Promise<void> => {
      if (this.#config.sentry) captureImposed(this.#config.sentry, attempt);
      if (withHook) await callHook(this.#config, attempt, this.#client.values);
    };
    const { kind, id } = attempt.task;
    const called: Promise<void> = call()
      .catch((error: unknown) => this.#log("error", `a hook for ${kind} ${id} has failed: ${messageOf(error)}`))
      .finally(() => this.#hooks.delete(called));
    if (this.#hooks.size < MAX_HOOKS) this.#hooks.add(called);
  }

  async #finishHooks(): Promise<void> {
    const { killAfter, sentry } = this.#config;
    const done = new AbortController();
    await Promise.race([
      Promise.all(this.#hooks),
      sleep(Math.min(killAfter, r.MAX_TIMER), undefined, { signal: done.signal }),
    ]);
    done.abort();
    await sentry?.flush(FLUSH_LIMIT);
  }

  async #declare(config: Config, signal: AbortSignal): Promise<void> {
    await putLimits(this.#client, config, signal);
    await keepSchedules(this.#client, config, this.#log, signal);
  }

  async #plan(): Promise<Plan> {
    for (const { name, task } of this.#config.schedules)
      await task.check(this.#client.strict, `the input of schedule ${name}`);
    const {
      handlers,
      defaultTimeout,
      queues,
      strictOrder,
      concurrency,
      prefetch,
      stopTimeout,
      killAfter,
      version,
      stickyWorker,
    } = this.#config;
    const { transport } = this.#client.connection;
    return {
      ...{ queues, strictOrder, concurrency, prefetch, stopTimeout, killAfter, version, stickyWorker },
      enforceConcurrency: this.#config.enforceConcurrency,
      notify: { complete: !!this.#config.onCompleted, fail: !!(this.#config.onFailed ?? this.#config.sentry) },
      settings: transport.settings,
      token: transport.token && (await transport.credential()),
      kinds: [...handlers.values()].map(({ task, atMostOnce, batch }) => {
        return {
          name: task.kind,
          timeout: wire.ms(task.defaults.timeout as string | undefined) || defaultTimeout,
          declaresTimeout: !!task.defaults.timeout,
          maxAttempts: Number(task.defaults.maxAttempts ?? 0),
          atMostOnce,
          batch,
        };
      }),
      isolation: this.#config.isolation === "process" ? isolationOf(this.#config, this.#client) : undefined,
    };
  }

  /** The thread cannot call the client's function itself. */
  async #refreshToken(signal: AbortSignal): Promise<void> {
    const { transport } = this.#client.connection;
    for (let failing = false; transport.token;) {
      await sleep(TOKEN_EVERY, undefined, { signal });
      try {
        this.#tell({ type: "token", token: await transport.credential() });
        failing = false;
      } catch (error) {
        if (!failing) this.#log("warn", `keeping the last token: ${messageOf(error)}`);
        failing = true;
      }
    }
  }

  #tell(message: ToThread): void {
    this.#thread?.postMessage(message);
  }

  readonly #log = (level: Level, message: string): void => writeLog(this.#config.logger, level, message);
}

function errorOf({ message, reason, tooOld }: Problem): Error {
  return reason ? new (tooOld ? ServerTooOld : ServerError)(reason, message) : new SwitchyardError(message);
}
