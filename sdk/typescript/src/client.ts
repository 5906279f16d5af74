import { Batch } from "./batch.js";
import { Connection, overrides } from "./connection.js";
import { BatchError, InvalidInput, ServerError } from "./errors.js";
import { TaskHandle } from "./handle.js";
import { around, type Middleware } from "./middleware.js";
import { type AddOptions, type DroppedFields, droppedFields, type TaskRef } from "./options.js";
import { Queues } from "./queues.js";
import * as r from "./rules.js";
import { Schedules } from "./schedules.js";
import type { OutputOf, Schema } from "./schema.js";
import { CONNECTION, type ConnectionOptions, settingsOf } from "./settings.js";
import { type Arguments, defined, type Prepared, type Task } from "./task.js";
import { type Answer, MAX_ITEMS, own } from "./transport.js";
import { type Cancelled, cancelUnique, foundBy, queryOf } from "./unique.js";
import type { ValueCodecs } from "./values/value-codecs.js";
import { MAX_WARNINGS } from "./warnings.js";

/** Runs around each call that adds tasks, and can change their `headers`. */
export type AddMiddleware = Middleware<readonly Prepared[]>;

export interface ClientOptions extends ConnectionOptions {
  middleware?: readonly AddMiddleware[];
  /** Prevents what is otherwise only a warning, also in workers with this client. By default it is SWITCHYARD_STRICT. */
  strict?: boolean;
  /** For workers with this client, and tasks whose definitions do not say. */
  droppedFields?: DroppedFields;
  /** Encrypts or offloads all stored values, also in workers with this client. See "@switchyard/sdk/values". */
  values?: ValueCodecs;
  /** Workers with this client pass task logs, and all of an error but its type, through `values` too. */
  encodeLogsAndErrors?: boolean;
}

type Handles<T extends readonly Prepared[]> = {
  -readonly [N in keyof T]: T[N] extends Prepared<infer Result> ? TaskHandle<Result> : never;
};

/** @internal */
export const prepared: r.Rule<Prepared> = (value) => {
  r.expect(typeof (value as Partial<Prepared> | null)?.encode === "function", "what task.prepare() returns", value);
  return value as Prepared;
};

/** @internal Its error does not quote the value, which may be a key. */
export const codecs: r.Rule = (value) => {
  if (!(value as Partial<ValueCodecs>).encodeInputs) throw new InvalidInput("expected what valueCodecs() returns");
  return value;
};

/** Adds tasks and manages queues. It connects on first use, keeps no timers, and needs no closing. */
export class Client {
  readonly queues: Queues = new Queues(this);
  readonly schedules: Schedules = new Schedules(this);
  /** @internal */
  readonly values: ValueCodecs | undefined;
  /** @internal */
  readonly encodesTexts: boolean;
  readonly #warned = new Set<string>();
  readonly #options: r.Fields;
  readonly #middleware: readonly AddMiddleware[];
  #connection: Connection | undefined;
  #pinned = false;

  constructor(options: ClientOptions = {}) {
    this.#options = r.render(options, {
      ...CONNECTION,
      strict: r.flag,
      droppedFields,
      middleware: r.list(r.callable),
      values: codecs,
      encodeLogsAndErrors: r.flag,
    });
    this.values = this.#options.values as ValueCodecs | undefined;
    this.encodesTexts = !!this.#options.encodeLogsAndErrors;
    if (this.encodesTexts && !this.values?.names.some((name) => name !== "offload"))
      throw new InvalidInput("encodeLogsAndErrors needs values that encrypt");
    this.#middleware = (this.#options.middleware as AddMiddleware[] | undefined) ?? [];
  }

  /** @internal Returns a client that no other test server takes over. */
  static on(connection: Connection, options: ClientOptions): Client {
    const client = new Client(options);
    client.#connection = connection;
    client.#pinned = true;
    return client;
  }

  /** @internal */
  get connection(): Connection {
    const override = this.#pinned ? undefined : overrides().at(-1);
    return override ?? (this.#connection ??= new Connection(settingsOf(this.#options), this.#options));
  }

  /** @internal */
  get strict(): boolean {
    return (this.#options.strict as boolean | undefined) ?? this.connection.strict;
  }

  /** @internal */
  get droppedFields(): DroppedFields | undefined {
    return this.#options.droppedFields as DroppedFields | undefined;
  }

  /** @internal Runs an action that adds tasks within the middleware. */
  around<T>(tasks: Prepared[], action: () => Promise<T>): Promise<T> {
    return around(this.#middleware, tasks, action);
  }

  /** Adds a task, which is on disk when the promise resolves. Concurrent adds share requests. */
  async add<I extends Schema, O extends Schema>(
    task: Task<I, O>,
    ...args: Arguments<I, AddOptions>
  ): Promise<TaskHandle<OutputOf<O>>> {
    const one = defined(task).prepare(...args);
    const send = async (): Promise<TaskHandle<OutputOf<O>>> => {
      const { connection } = this;
      const token = connection.transport.token && (await connection.transport.credential());
      const enqueue = (payloads?: Map<Prepared, string>): Promise<Answer> =>
        connection.adds(one.queue, one.stickyWorker, token).add(one.encode(payloads));
      const answer = await (this.values?.addInOrder(one, connection.namespace, enqueue) ?? enqueue());
      const added = this.#added(connection, one, answer);
      if (added instanceof ServerError) throw added;
      return added;
    };
    await one.check(this.strict);
    if (one.transaction) return (await this.#addAll([one]))[0] as TaskHandle<OutputOf<O>>;
    return this.#middleware.length ? this.around([one], send) : send();
  }

  /** Adds tasks in their order. If one fails its schema, none is sent. If the server refuses some, see BatchError. */
  async addMany<const T extends readonly Prepared[]>(tasks: T): Promise<Handles<T>> {
    return (await this.#addAll(await checked(tasks, this.strict))) as Handles<T>;
  }

  /**
   * Adds tasks, and a final one that runs when all of them are completed. It returns the handle of that one.
   * Up to 1,000 members are the `parents` of the final task, which can read their results.
   */
  async addBatch<Result>(members: readonly Prepared[], final: Prepared<Result>): Promise<TaskHandle<Result>> {
    const tasks = await checked([...r.list(prepared)(members), final], this.strict);
    if (final.fields.unique) throw new InvalidInput("a final task cannot be unique: merged, it would not wait");
    const after = [...members, ...((final.fields.after as TaskRef[] | undefined) ?? [])];
    if (after.length <= MAX_ITEMS) {
      // A member that is merged into another task has the ID of that one.
      const more = (task: Prepared, added: Map<Prepared, TaskHandle | ServerError>): r.Fields | undefined =>
        task === final ? { after: after.map((member) => refOf(added.get(member as Prepared), member)) } : undefined;
      return (await this.#addAll(tasks, more, members.length)).at(-1) as TaskHandle<Result>;
    }
    final.headers["final-of-batch"] = "1"; // An older server does not tell the worker.
    const batch = { batch: refOf(undefined, final) };
    const more = (task: Prepared): r.Fields => (task === final ? { batchSize: members.length } : batch);
    return (await this.#addAll([final, ...members], more, 1))[0] as TaskHandle<Result>;
  }

  /** Returns the handle of a task that was added earlier. Name its queue if that is not the definition's. */
  handleOf<O extends Schema = Schema>(
    task: Task<Schema, O> | { queue: string },
    id: string,
    options: { queue?: string; key?: string } = {},
  ): TaskHandle<OutputOf<O>> {
    r.object(task);
    const ref = r.render({ queue: task.queue, ...options, id }, { queue: r.queueName, key: r.text, id: r.uuid });
    if (!ref.id || !ref.queue) throw new InvalidInput("handleOf needs a task and an ID");
    return new TaskHandle(this, ref as unknown as TaskRef, "output" in task ? task.output : undefined);
  }

  /**
   * Returns the task that has a unique value: a started one, a waiting one, or else the newest. One with a key is found
   * only with it. If there is none, it rejects with the reason TASK_NOT_FOUND.
   */
  async find<O extends Schema = Schema>(
    task: Task<Schema, O> | { queue: string },
    unique: string,
    options: { queue?: string; key?: string } = {},
  ): Promise<TaskHandle<OutputOf<O>>> {
    const query = queryOf("find", task, unique, options);
    const { transport } = this.connection;
    const path = `${transport.root}/tasks:find?${new URLSearchParams(query).toString()}`;
    const { tasks } = await transport.request<{ tasks: TaskRef[] }>("GET", path, undefined, { needs: ["history"] });
    const [found] = tasks;
    if (found) {
      const handle = this.handleOf(task, found.id, { queue: found.queue, key: found.key });
      foundBy.set(handle, query);
      return handle;
    }
    const advice = query.key ? "" : "; if it has a key, pass that too";
    throw new ServerError("TASK_NOT_FOUND", `no task has ${JSON.stringify(query)}${advice}`);
  }

  /** Cancels every task with a unique value that waits, runs or is dead, and its dead letters. The arguments are those of `find`. */
  async cancelUnique(
    task: Task | { queue: string },
    unique: string,
    options: { queue?: string; key?: string } = {},
  ): Promise<Cancelled> {
    return cancelUnique(this.connection.transport, queryOf("cancelUnique", task, unique, options));
  }

  /** `more` gives a task further fields. The tasks from `barrier` on are sent only if all before them were added. */
  #addAll(
    tasks: Prepared[],
    more?: (task: Prepared, added: Map<Prepared, TaskHandle | ServerError>) => r.Fields | undefined,
    barrier = tasks.length,
  ): Promise<TaskHandle[]> {
    return this.around(tasks, async () => {
      const { connection } = this;
      const payloads = this.values && (await this.values.encodeInputs(tasks, connection.namespace));
      const target =
        tasks.find((task) => task.transaction)?.transaction?.adds(connection, tasks, more, payloads) ?? connection;
      const added = new Map<Prepared, TaskHandle | ServerError>();
      const batch = new Batch((task, answer) => added.set(task, this.#added(connection, task, answer)));
      for (const part of [tasks.slice(0, barrier), tasks.slice(barrier)]) {
        await batch.add(target, part, (task) => task.encode(payloads, more?.(task, added)));
        batch.stop = [...added.values()].find((result) => result instanceof ServerError);
      }
      const results = tasks.map((task) => added.get(task) as TaskHandle);
      if (batch.stop) throw new BatchError(results);
      return results;
    });
  }

  #added<Result>(connection: Connection, task: Prepared<Result>, answer: Answer): TaskHandle<Result> | ServerError {
    if (answer instanceof ServerError) return own(answer, task.id);
    const handle = new TaskHandle<Result>(this, task, task.task.output, answer);
    if (handle.warning && !this.#warned.has(handle.warning) && this.#warned.size < MAX_WARNINGS) {
      this.#warned.add(handle.warning);
      console.warn("switchyard: add to %s: %s", handle.queue, handle.warning);
    }
    connection.added?.(task, handle);
    return handle;
  }
}

/** @internal */
export async function checked(values: unknown, strict: boolean): Promise<Prepared[]> {
  const tasks = r.list(prepared)(values);
  if (new Set(tasks).size < tasks.length)
    throw new InvalidInput("a prepared task is in the list twice; prepare another");
  for (const [i, task] of tasks.entries()) await task.check(strict, `the input of ${task.task.kind}, at index ${i}`);
  return tasks;
}

function refOf(added: TaskHandle | ServerError | undefined, task: TaskRef): TaskRef {
  const { queue, id, key } = added instanceof TaskHandle ? added : task;
  return { queue, id, key };
}
