import { InvalidInput } from "../errors.js";
import type { LogLevel } from "../job.js";
import { declaredLimits, type LimitSettings } from "../limits/settings.js";
import * as r from "../rules.js";
import type { Schedule } from "../schedules.js";
import type { Handler } from "../task.js";
import { MAX_PREFETCH } from "./slot-table.js";
import type { JobMiddleware } from "./execute.js";
import type { Hooks } from "./hooks.js";
import { taskLogs } from "./log.js";
import type { Level } from "./messages.js";
import { captureThrown, type Sentry } from "./sentry.js";

/** `console` is one, and so are pino and winston. */
export type Logger = Record<Level, (message: string) => void>;

export interface WorkerOptions extends Hooks {
  /** What `task.handle()` returns, for each kind. Tasks of other kinds are left to other workers. */
  handlers: readonly Handler[];
  /** How many handlers run at once in each process; 10 by default. */
  concurrency?: number;
  /**
   * Makes `concurrency` a hard limit: a handler keeps its slot even if it ignores its signal or waits for a subtask.
   * Once all have done so for `killAfter`, the worker logs an error and is not `alive`, until one of them continues.
   */
  enforceConcurrency?: boolean;
  /** At most so many tasks wait for fast handlers, in each process: up to 2,000, which is the default. */
  prefetch?: number;
  /** Names, or names with weights. By default, the queues of the handlers' definitions. */
  queues?: readonly string[] | Readonly<Record<string, number>>;
  /** Works off a queue only while those before it are empty. A queue that was idle can get one poll ahead. */
  strictOrder?: boolean;
  /** By name. They are put when the worker starts, before its schedules. */
  limits?: Readonly<Record<string, LimitSettings>>;
  /** They are stored when the worker starts. */
  schedules?: readonly Schedule[];
  /** Owns the schedules: those of this name that no running worker declares are deleted. */
  name?: string;
  middleware?: readonly JobMiddleware[];
  /** The module `@sentry/node`. It gets each error, timeout and crash, with the kind and ID of the task. */
  sentry?: Sentry;
  /** By default, lines go to standard error. */
  logger?: Logger;
  /** Keeps what handlers write to `job.log` with their tasks, from this level on. true stands for "info". */
  taskLogs?: boolean | LogLevel;
  /** Also keeps what handlers print with `console.log` and its siblings. It turns on `taskLogs`. */
  captureConsole?: boolean;
  /** The timeout of tasks that have none; 30 minutes by default. 0 is no limit. */
  defaultTimeout?: r.Duration;
  /** How long handlers may go on when the worker stops, before their signals are aborted; 15 s by default. */
  stopTimeout?: r.Duration;
  /** How long a handler may ignore its signal; 5 s by default. */
  killAfter?: r.Duration;
  /** With "process", handlers run in child processes, which are killed if a handler does not stop. */
  isolation?: "none" | "process";
  /** How many child processes there are; 1 by default. */
  processes?: number;
  /** What a child runs instead of this program: a file that runs a worker with the same kinds, queues and server. */
  entry?: string | URL;
  /** In bytes. A child that uses more is replaced once its tasks have ended. At a quarter more, it is killed. */
  maxMemory?: number;
  /** It shows with attempts and errors. By default it is SWITCHYARD_WORKER_VERSION. */
  version?: string;
  /** Also runs the tasks that were added with this `stickyWorker`. */
  stickyWorker?: string;
}

const MAX_CONCURRENCY = 100_000;
const MAX_PROCESSES = 256;

export const handlerList: r.Rule<Map<string, Handler>> = (value) => {
  const handlers = new Map<string, Handler>();
  for (const handler of r.list((handler) => handler as Partial<Handler> | null)(value)) {
    r.expect(!!handler?.task && !!handler.run, "what task.handle() returns", handler);
    const { kind } = handler.task;
    if (handlers.has(kind)) throw new InvalidInput(`there are two for the kind ${kind}`);
    if (handler.batch?.oneRequest && handler.batch.retrySingly) {
      throw new InvalidInput(`${kind}: oneRequest excludes retrySingly, whose further calls the limit would not count`);
    }
    handlers.set(kind, handler as Handler);
  }
  return handlers;
};

const queues: r.Rule = (value) => {
  const entries = Array.isArray(value) ? value.map((name: unknown) => [name, 1]) : Object.entries(r.object(value));
  if (!entries.length) throw new InvalidInput("name at least one, or leave the option out");
  for (const [name, weight] of entries)
    r.expect(!!r.queueName(name) && r.number(weight) > 0, "a weight above 0", weight);
  return [...new Map(entries as [string, number][])];
};

const RULES: r.Rules<WorkerOptions> = {
  handlers: handlerList,
  concurrency: r.integer(1, MAX_CONCURRENCY, `a whole number from 1 to ${MAX_CONCURRENCY}`),
  enforceConcurrency: r.flag,
  prefetch: r.integer(0, MAX_PREFETCH, `a whole number from 0 to ${MAX_PREFETCH}`),
  queues,
  strictOrder: r.flag,
  limits: declaredLimits,
  schedules: r.list((value) => {
    r.expect(!!(value as Partial<Schedule> | null)?.times, "what task.schedule() returns", value);
    return value;
  }),
  name: r.queueName,
  middleware: r.list(r.callable),
  onCompleted: r.callable,
  onFailed: r.callable,
  sentry: (value) => {
    r.expect(
      typeof (value as Partial<Sentry>).withIsolationScope === "function",
      "the module @sentry/node, version 8 or newer",
      value,
    );
    return value;
  },
  logger: (value) => {
    const methods = ["info", "warn", "error"] as const;
    const ok = methods.every((level) => typeof (value as Partial<Logger>)[level] === "function");
    r.expect(ok, "an object with info, warn and error", value);
    return value;
  },
  taskLogs,
  captureConsole: r.flag,
  defaultTimeout: r.span,
  stopTimeout: r.span,
  killAfter: r.span,
  isolation: r.choice(["none", "process"]),
  processes: r.integer(1, MAX_PROCESSES, `a whole number from 1 to ${MAX_PROCESSES}`),
  entry: (value) => (value instanceof URL ? value : r.text(value)),
  maxMemory: r.integer(32 << 20, Infinity, "a number of bytes, from 32 MiB on"),
  version: r.text,
  stickyWorker: r.text,
};

const line =
  (level: string) =>
  (message: string): void =>
    console.error("%s switchyard %s %s", new Date().toISOString(), level, message);

const DEFAULTS = {
  concurrency: 10,
  enforceConcurrency: false,
  prefetch: MAX_PREFETCH,
  strictOrder: false,
  limits: {} as Readonly<Record<string, LimitSettings>>,
  schedules: [] as Schedule[],
  name: "",
  middleware: [] as JobMiddleware[],
  logger: { info: line("INFO"), warn: line("WARN"), error: line("ERROR") },
  taskLogs: undefined as WorkerOptions["taskLogs"],
  captureConsole: false,
  defaultTimeout: 30 * 60_000,
  stopTimeout: 15_000,
  killAfter: 5000,
  isolation: "none",
  processes: 1,
  entry: undefined as string | URL | undefined,
  maxMemory: 0,
  version: "",
  stickyWorker: "",
};

export type Config = typeof DEFAULTS &
  Hooks & { sentry?: Sentry; handlers: Map<string, Handler>; queues: [string, number][] };

export function configOf(options: WorkerOptions): Config {
  const fields = r.render(options, RULES) as Partial<Config>;
  const { handlers } = fields;
  if (!handlers?.size) throw new InvalidInput("a worker needs handlers, as in { handlers: [task.handle(run)] }");
  const stray = ["processes", "entry", "maxMemory"].find((name) => name in fields);
  if (stray && fields.isolation !== "process") throw new InvalidInput(`${stray} needs isolation: "process"`);
  if (fields.sentry) fields.middleware = [captureThrown(fields.sentry), ...(fields.middleware ?? [])];
  const own = new Map([...handlers.values()].map(({ task }) => [task.queue, 1]));
  // A crash costs waiting tasks an attempt, and these have no other.
  const prefetch = handlers.values().some(({ task }) => task.defaults.maxAttempts === 1) ? 0 : MAX_PREFETCH;
  const version = process.env.SWITCHYARD_WORKER_VERSION ?? "";
  return { ...DEFAULTS, version, prefetch, queues: [...own], ...fields, handlers };
}
