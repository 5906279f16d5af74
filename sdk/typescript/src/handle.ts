import type { Awaited } from "./awaits.js";
import type { Client } from "./client.js";
import { hooks } from "./connection.js";
import { hasReason, messageOf, ResultUnavailable, TaskFailed, WaitTimeout } from "./errors.js";
import { infoOf, type Progress, progressOf, stateOf, type TaskInfo, type TaskState } from "./info.js";
import { stringify } from "./json.js";
import type { TaskRef } from "./options.js";
import * as r from "./rules.js";
import { checksNothing, read, type Schema, UNCHECKED } from "./schema.js";
import { newId } from "./task.js";
import { sleep } from "./retries.js";
import type { Call } from "./transport.js";
import { warnOfOthers } from "./unique.js";
import { report } from "./warnings.js";
import * as wire from "./wire.js";

export interface WaitOptions {
  /** Ends the wait with the signal's reason. The task goes on. */
  signal?: AbortSignal;
  /** Ends the wait with a WaitTimeout, which says what the task is doing. */
  timeout?: r.Duration;
}

export interface SendOptions {
  /** A message with the name and ID of an earlier one has no effect. By default it is random. */
  id?: string;
}

/** What has become of a message. */
export interface Sent {
  /** That of the task, before the message. */
  readonly state: TaskState;
  /** An earlier request had the same ID. */
  readonly alreadySent: boolean;
  /** It has ended a wait. */
  readonly received: boolean;
  /** The number of the task's unread messages. */
  readonly unread: number;
}

/** What has become of a signal. If it is neither received nor late, it is kept for a wait that has not begun. */
export interface Signaled {
  /** That of the task, before the signal. */
  readonly state: TaskState;
  /** An earlier request had the same value. */
  readonly alreadySent: boolean;
  /** It has ended a wait. */
  readonly received: boolean;
  /** Its wait is over. An answer is then discarded. A named signal is kept, and a later wait can still receive it. */
  readonly late: boolean;
  /** It is received, but another step had ended first. If the handler races the two, the signal has lost. */
  readonly contested: boolean;
}

const WAIT: r.Rules<WaitOptions> = { signal: r.signal, timeout: r.span };
/** Pauses that grow by 4 ms up to this one give a task from an outbox a minute to arrive. */
const LAST_PAUSE = 700;
const ADDRESS = /^[\da-f-]{14}5[\da-f-]{21}(\.[\w-]+){1,2}$/;
const ENDED_OTHERWISE = ["TASK_ALREADY_COMPLETED", "TASK_EXPIRED", "TASK_MOVED", "TASK_SUPERSEDED"];

/** Names a task on the server. To get one in another process, pass its `id` to `client.handleOf`. */
export class TaskHandle<Result = unknown> implements TaskRef {
  readonly queue: string;
  readonly id: string;
  readonly key: string;
  /** An earlier add had the same ID. */
  readonly alreadyAdded: boolean;
  /** Nothing was added, and `id` is that of the task with the same unique value. */
  readonly merged: boolean;
  /** Which part of the add could not be honoured, if any. A client also prints each such text once. */
  declare readonly warning?: string;
  // These stay out of logs and of JSON.
  readonly #client: Client;
  readonly #output: Schema;
  /** What to say of a completed task once the server has forgotten it. */
  #completed: wire.Task | undefined;

  /** @internal */
  constructor(client: Client, task: TaskRef, output: Schema = UNCHECKED, added: wire.Item = {}) {
    this.queue = task.queue;
    this.id = added.id || task.id;
    this.key = task.key ?? "";
    this.alreadyAdded = added.alreadyAdded ?? false;
    this.merged = added.merged ?? false;
    if (added.warning) this.warning = added.warning;
    this.#client = client;
    this.#output = output;
  }

  /** Waits for the result, through retries and restarts. It rejects with TaskFailed if the task will not complete. */
  async result(options: WaitOptions = {}): Promise<Result> {
    const wait = this.#waits(options, false);
    const { task } = await wait
      .next()
      .finally(wait.end)
      .catch((error: unknown) => {
        if (!this.#completed || !hasReason(error, "TASK_NOT_FOUND")) throw error;
        return { task: this.#completed };
      });
    const info = infoOf(task as wire.Task);
    if (info.state !== "completed") throw new TaskFailed((await this.#client.values?.infoOf(info.raw)) ?? info);
    const { result, resultState } = info.raw;
    this.#completed = {
      state: info.raw.state,
      resultState: result ? "RESULT_STATE_EXPIRED" : resultState,
    } as wire.Task;
    const problem = `task ${this.id} is completed, but its result`;
    if (resultState === "RESULT_STATE_EXPIRED") throw new ResultUnavailable(`${problem} has expired; raise keepResult`);
    if (resultState === "RESULT_STATE_WITHHELD") throw new ResultUnavailable(`${problem} needs the right "payloads"`);
    const value = (await this.#client.values?.decode(result, "result")) ?? result;
    if (checksNothing(this.#output)) return (wire.decode(value) ?? null) as Result;
    try {
      return (await read(this.#output, wire.parse(value, null), "the schema refuses it")) as Result;
    } catch (cause) {
      throw new ResultUnavailable(`${problem} does not fit: ${messageOf(cause)}`, { cause });
    }
  }

  /** Yields progress until the task has ended in any way. Reports that follow each other closely may be skipped. */
  async *progress(options: WaitOptions = {}): AsyncGenerator<Progress, void, undefined> {
    const wait = this.#waits(options, true);
    try {
      for (let last: wire.Progress | undefined; ;) {
        const { done, task } = await wait.next(last?.updatedAt);
        if (done || !task?.progress) return;
        // Workers repeat their last report now and then.
        if (!last || last.fraction !== task.progress.fraction || last.text !== task.progress.text) {
          yield progressOf(task.progress);
        }
        last = task.progress;
      }
    } finally {
      wait.end();
    }
  }

  /** Returns the task's state, progress and error, without waiting. */
  async info(): Promise<TaskInfo> {
    const task = await this.#get();
    return this.#client.values?.infoOf(task) ?? infoOf(task);
  }

  async #get(): Promise<wire.Task> {
    return (await this.call<{ task: wire.Task }>(`?key=${encodeURIComponent(this.key)}`)).task;
  }

  /** Cancels the task, and aborts the signal of its handler. It returns false if the task had ended in another way. */
  async cancel(): Promise<boolean> {
    let cancelled = true;
    try {
      await this.call(":cancel", {});
    } catch (error) {
      cancelled = hasReason(error, "TASK_CANCELLED");
      if (!cancelled && !hasReason(error, ...ENDED_OTHERWISE)) throw error;
    }
    await warnOfOthers(this.#client.connection.transport, this);
    return cancelled;
  }

  /** Sends a JSON value for `steps.receive`, which is kept until the task asks for it. Each name holds one value. */
  signal<Outcome extends Signaled & void>(name: string, value?: unknown): Promise<Outcome>;
  // These signatures let programs use and fake it as a Promise<void> too.
  signal(name: string, value?: unknown): Promise<void>;
  async signal(name: string, value: unknown = null): Promise<unknown> {
    const signaled = await this.#signal(await this.#namedValue("signal", name, value), "steps");
    const subject = `the signal ${JSON.stringify(name)} for task ${this.id}`;
    if (signaled.late) report(`${subject} is late: its wait is over, and only another one can receive it`);
    else if (!signaled.received && ADDRESS.test(name)) report(`${subject} looks like an address; use handle.answer`);
    return signaled;
  }

  /** Sends a JSON value to the one wait that `steps.address` has named. If that is over, the answer is `late`. */
  async answer(address: string, value: unknown = null): Promise<Signaled> {
    return this.#signal({ ...(await this.#namedValue("signal", address, value)), name: "", address }, "wait_addresses");
  }

  /** Sends a JSON value for `steps.nextMessage`, behind the others of its name. It rejects if the task has ended. */
  async send(name: string, value: unknown = null, options: SendOptions = {}): Promise<Sent> {
    const body = {
      ...(await this.#namedValue("message", name, value)),
      messageId: r.render(options, { id: r.text }).id || newId(),
    };
    const sent = await this.call<Sent>(":send", body, { needs: ["messages"] });
    return { ...sent, state: stateOf(sent) };
  }

  /** Changes when the task starts, or when its sleep or wait ends; by default to now. */
  async reschedule(options: { delay?: r.Duration; runAt?: Date } = {}): Promise<void> {
    await this.call(":reschedule", r.render(options, { delay: r.delay, runAt: r.moment }));
  }

  /** Says how many members the batch of this final task has. */
  async closeBatch(size: number): Promise<void> {
    await this.call(":closeBatch", { size: r.integer(0)(size) });
  }

  /** Adds a copy of a completed task that `keepCompleted` has kept. The steps before `fromStep` do not run again. */
  async rerun(options: { fromStep?: string } = {}): Promise<TaskHandle<Result>> {
    const body = { newId: newId(), ...r.render(options, { fromStep: r.text }) };
    return new TaskHandle(this.#client, this, this.#output, await this.call(":rerun", body));
  }

  /** Says why the task waits and when it will start, as the HTTP API does. */
  explain(): Promise<Record<string, unknown>> {
    return this.call(":explain", {});
  }

  /** @internal */
  get client(): Client {
    return this.#client;
  }

  /** @internal */
  async call<T>(rest: string, body?: r.Fields, call?: Call): Promise<T> {
    const { transport } = this.#client.connection;
    const path = transport.path(this.queue, `/tasks/${this.id}${rest}`);
    return transport.request(body ? "POST" : "GET", path, body && { key: this.key, ...body }, call);
  }

  async #signal(body: r.Fields, feature: string): Promise<Signaled> {
    const signaled = await this.call<Signaled>(":signal", body, { needs: [feature] });
    return { ...signaled, state: stateOf(signaled), contested: !!signaled.contested };
  }

  async #namedValue(what: "signal" | "message", name: string, value: unknown): Promise<r.Fields> {
    const json = stringify(value, `${what} ${r.text(name)}`);
    const { queue, id, key } = this;
    const to = { namespace: this.#client.connection.namespace, queue, id, key, lookUp: () => this.#get() };
    const stored = (await this.#client.values?.encodeSent(what, to, name, json)) ?? json;
    return { name, value: { json: JSON.parse(stored) as unknown } };
  }

  /** Returns a series of waits that share the signal and the timeout. */
  #waits(options: WaitOptions, progress: boolean): { next: (after?: string) => Promise<wire.Item>; end: () => void } {
    const { signal, timeout } = r.render(options, WAIT) as { signal?: AbortSignal; timeout?: number };
    const late = timeout === undefined ? undefined : new AbortController();
    const timer = late && setTimeout(() => late.abort(), Math.min(timeout ?? 0, r.MAX_TIMER));
    const signals = [signal, late?.signal].filter((signal) => !!signal);
    const { connection } = this.#client;
    const mayArrive = (error: unknown): boolean =>
      !this.#completed && this.id.includes("b0c5-0b", 19) && hasReason(error, "TASK_NOT_FOUND", "QUEUE_NOT_FOUND");
    const next = async (progressAfter?: string, pause = 0): Promise<wire.Item> => {
      const task: Awaited = { id: this.id, key: this.key, progressAfter };
      const { queue } = this;
      const token = connection.transport.token && (await connection.transport.credential());
      const wait = (): Promise<wire.Item> => connection.awaits(queue, progress, token).wait(task, signals);
      const look = (): Promise<wire.Item> => connection.awaits(queue, progress).look(task);
      const isDone = async (): Promise<unknown> => (await look()).done;
      try {
        return await (hooks.callers?.waits(wait, { queue, limited: !!late, isDone }) ?? wait());
      } catch (error) {
        if (mayArrive(error) && pause < LAST_PAUSE) return sleep(pause).then(() => next(progressAfter, pause + 4));
        if (!late?.signal.aborted || error !== late.signal.reason) throw error;
      }
      // One more look tells why, and finds a result that was there all along.
      const item = await look().catch((error: unknown) => {
        throw mayArrive(error) ? new WaitTimeout(`task ${this.id} has not arrived`) : error;
      });
      if (item.done) return item;
      const { state, error } = infoOf(item.task as wire.Task);
      const advice = connection.added
        ? "in a test, call drain() first"
        : `see \`switchyard explain ${this.queue} ${this.id}\``;
      throw new WaitTimeout(
        `task ${this.id} is still ${state}; ${error ? `its last error: ${error.message}` : advice}`,
      );
    };
    return { next, end: () => clearTimeout(timer) };
  }
}
