// Definitions of tasks, which producers and workers share.
import type { BatchFunction, BatchOptions, HandlerBatchItem } from "./batch-handler.js";
import { InvalidInput } from "./errors.js";
import type { HandlerJob, Job } from "./job.js";
import { stringify } from "./json.js";
import {
  ADD,
  type AddOptions,
  DEFAULTS,
  type DroppedFields,
  droppedFields,
  headers,
  type TaskDefaults,
  type TaskRef,
} from "./options.js";
import type { Transaction } from "./outbox/transaction.js";
import * as r from "./rules.js";
import { declare, type Schedule, type ScheduleOptions } from "./schedules.js";
import { check } from "./losses.js";
import { type InputOf, type OutputOf, type Schema, UNCHECKED } from "./schema.js";

export interface TaskDefinition<I extends Schema, O extends Schema> extends TaskDefaults {
  /** The name that selects the handler. Stored tasks have it, so do not change it. */
  kind: string;
  /** Checks the payload, when it is added and before the handler gets it. */
  input?: I;
  /** Checks the result, when the handler returns it and before a caller gets it. */
  output?: O;
  /** For its input and all that its steps read. By default it is that of the worker's client. */
  droppedFields?: DroppedFields;
}

/** The input can be left out if it may be undefined or empty. */
export type Arguments<I extends Schema, Options> =
  undefined extends InputOf<I>
    ? [input?: InputOf<I>, options?: Options]
    : Record<never, never> extends InputOf<I>
      ? [input?: InputOf<I>, options?: Options]
      : [input: InputOf<I>, options?: Options];

export interface HandlerOptions {
  /** An interrupted task is dead, instead of starting again. The definition needs `maxAttempts: 1`. */
  atMostOnce?: boolean;
}

/** A task with its code, for a worker. */
export interface Handler {
  readonly task: Task;
  readonly run: (input: never, job: Job) => unknown;
  readonly atMostOnce: boolean;
  /** @internal If it is set, `run` is a BatchFunction. */
  readonly batch?: { size: number; wait: number; retrySingly?: boolean; oneRequest?: boolean };
}

/** @internal */
export const isSchema = (value: unknown): value is Schema =>
  typeof (value as Partial<Schema> | null)?.["~standard"]?.validate === "function";

/** @internal */
export const schema: r.Rule<Schema> = (value) => {
  r.expect(isSchema(value), "a Standard Schema", value);
  return value;
};

/** @internal */
export function defined<T extends Task>(task: T): T {
  r.expect(typeof (task as Partial<Task> | null)?.prepare === "function", "what defineTask() returns", task);
  return task;
}

/** Defines a kind of task. */
export function defineTask<I extends Schema = Schema, O extends Schema = Schema>(
  definition: TaskDefinition<I, O>,
): Task<I, O> {
  return new Task(definition);
}

export class Task<I extends Schema = Schema, O extends Schema = Schema> {
  readonly kind: string;
  readonly queue: string;
  readonly input: I;
  readonly output: O;
  /** @internal */
  readonly defaults: r.Fields;
  /** @internal */
  readonly droppedFields: DroppedFields | undefined;

  constructor(definition: TaskDefinition<I, O>) {
    const rules = { kind: r.text, input: schema, output: schema, droppedFields, ...DEFAULTS };
    const {
      kind,
      input = UNCHECKED,
      output = UNCHECKED,
      droppedFields: dropped,
      ...defaults
    } = r.render(definition, rules);
    if (!kind) throw new InvalidInput('a task needs a kind, as in defineTask({ kind: "charge" })');
    this.kind = kind as string;
    this.queue = (defaults.queue ??= "default") as string;
    this.input = input as I;
    this.output = output as O;
    this.defaults = defaults;
    this.droppedFields = dropped as DroppedFields | undefined;
  }

  /** Gives the task its code. */
  handle(
    run: (input: OutputOf<I>, job: HandlerJob<InputOf<I>>) => InputOf<O> | PromiseLike<InputOf<O>>,
    options: HandlerOptions = {},
  ): Handler {
    r.callable(run);
    const atMostOnce = r.render(options, { atMostOnce: r.flag }).atMostOnce === true;
    if (atMostOnce && this.defaults.maxAttempts !== 1) {
      throw new InvalidInput(`atMostOnce needs maxAttempts: 1 in the definition of ${this.kind}`);
    }
    return { task: this, run: run as unknown as Handler["run"], atMostOnce };
  }

  /** Gives the task code that handles several at once. A call takes one slot, and each task has its own outcome. */
  handleBatch(
    options: BatchOptions,
    run: BatchFunction<OutputOf<I>, InputOf<O>, HandlerBatchItem<OutputOf<I>>>,
  ): Handler {
    const rules = {
      size: r.integer(1, 1000, "a whole number from 1 to 1000"),
      wait: r.span,
      retrySingly: r.flag,
      oneRequest: r.flag,
    };
    const batch = { size: 100, wait: 100, ...r.render(options, rules) };
    return { ...this.handle(run as never), batch };
  }

  /** Returns one task for `addMany` or `addBatch`. It has its ID already, so it is added only once. */
  prepare(...[input, options]: Arguments<I, AddOptions>): Prepared<OutputOf<O>> {
    return new Prepared(this, input, options ? r.render(options, ADD) : {});
  }

  /** Returns a schedule, for a worker or for `client.schedules.put`. */
  schedule(name: string, input: InputOf<I>, options: ScheduleOptions): Schedule {
    return declare(this, name, input, options);
  }
}

let lastTime = 0;
let lastPrefix = "";

/** Returns a UUID of version 7, which the server stores faster than a random one. */
export function newId(): string {
  const time = Date.now();
  if (time !== lastTime) {
    const hex = time.toString(16).padStart(12, "0");
    lastTime = time;
    lastPrefix = `${hex.slice(0, 8)}-${hex.slice(8)}-7`;
  }
  return lastPrefix + crypto.randomUUID().slice(15);
}

/** A task with its input and options. */
export class Prepared<Result = unknown> implements TaskRef {
  /** It only carries the type. */
  declare readonly "~result"?: Result;
  readonly id: string;
  readonly queue: string;
  readonly key: string;
  /** Middleware can change them. */
  readonly headers: Record<string, string>;
  /** @internal The caller has chosen the ID. */
  declare readonly ownId?: true;
  /** @internal */
  payload: string;
  /** @internal */
  readonly stickyWorker: string;
  /** @internal */
  declare readonly transaction?: Transaction;
  /** @internal The other fields of the server's TaskSpec. */
  readonly fields: r.Fields;

  /** @internal */
  constructor(
    readonly task: Task,
    readonly input: unknown,
    options: r.Fields,
  ) {
    const {
      id,
      queue,
      headers,
      stickyWorker = "",
      memberOf,
      onCancel,
      transaction,
      ...fields
    } = { ...task.defaults, ...options };
    if (id) this.ownId = true;
    if (transaction) this.transaction = transaction as Transaction;
    if (memberOf) fields.batch = memberOf;
    if (onCancel && !fields.onFailure) throw new InvalidInput("onCancel needs onFailure");
    if (onCancel) fields.onFailure = { ...(fields.onFailure as object), onCancel };
    this.id = (id as string | undefined) ?? this.transaction?.id() ?? newId();
    this.queue = queue as string;
    this.key = (fields.key as string | undefined) ?? "";
    this.headers = { ...(task.defaults.headers as object), ...(headers as object) };
    this.stickyWorker = stickyWorker as string;
    this.fields = fields;
    this.payload = input === undefined ? "{}" : stringify(input, `the input of ${task.kind}`);
  }

  /** @internal */
  async check(strict: boolean, subject = `the input of ${this.task.kind}`): Promise<void> {
    this.payload = await check(this.task.input, this.payload, this.input, subject, strict);
  }

  /** @internal Returns the TaskSpec. `payloads` has what the codecs have made, if the client has any. */
  encode(payloads: Map<Prepared, string> | undefined, more?: r.Fields): string {
    const spec: r.Fields = { id: this.id, kind: this.task.kind, ...this.fields, ...more };
    if (Object.keys(this.headers).length) spec.headers = r.render({ headers: this.headers }, { headers }).headers;
    return `${JSON.stringify(spec).slice(0, -1)},"json":${payloads?.get(this) ?? this.payload}}`;
  }
}
