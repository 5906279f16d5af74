/**
 * Tests against the real server, with any test runner.
 *
 * @module @switchyard/sdk/testing
 */

import { Client, type ClientOptions, codecs } from "../client.js";
import { Connection, overrides } from "../connection.js";
import { InvalidInput } from "../errors.js";
import type { TaskHandle } from "../handle.js";
import { transaction as checked, type DroppedFields, droppedFields } from "../options.js";
import type { Transaction } from "../outbox/transaction.js";
import * as r from "../rules.js";
import type { InputOf, OutputOf, Schema } from "../schema.js";
import { settingsOf } from "../settings.js";
import { handleOf } from "../steps/call.js";
import type { Handler, Task } from "../task.js";
import type { ValueCodecs } from "../values/value-codecs.js";
import { Origin } from "../worker/context.js";
import { Clock } from "./clock.js";
import { type Attempt, Drain, type DrainOptions } from "./drain.js";
import { relay } from "./relay.js";
import { plainEnvironment, type ServerProcess, startServer } from "./server.js";

export type { Attempt, DrainOptions };

/** A task that this process has added. */
export interface Added<Input = unknown, Result = unknown> {
  readonly kind: string;
  /** As it was passed to `add`. */
  readonly input: Input;
  readonly headers: Readonly<Record<string, string>>;
  readonly handle: TaskHandle<Result>;
}

export interface TestServerOptions {
  /** The path of the server; by default `switchyard` on PATH. */
  program?: string;
  /** By default every Client of this process uses the server while it is open. Concurrent tests must turn that off. */
  takeOver?: boolean;
  /** Strict mode, for `drain` and for clients that do not say. By default it is SWITCHYARD_STRICT. */
  strict?: boolean;
  /** For `drain`, as for a worker's client. */
  droppedFields?: DroppedFields;
  /** The codecs of `client` and `drain`. Other clients keep their own. */
  values?: ValueCodecs;
}

/**
 * Starts an empty server with its data in memory. Close it, or declare it with `await using`.
 * Its clock starts at the test's own time, so set a fake time first.
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const {
    program = "switchyard",
    takeOver = true,
    strict,
    ...ofClient
  } = r.render(options, {
    program: r.text,
    takeOver: r.flag,
    strict: r.flag,
    droppedFields,
    values: codecs,
  }) as typeof options;
  return new TestServer(await startServer(program), takeOver, strict, ofClient);
}

class TestServer {
  readonly address: string;
  readonly client: Client;
  readonly #process: ServerProcess;
  readonly #added: Added[] = [];
  readonly #clock: Clock;
  readonly #seenDead = new Set<string>();
  readonly #origin = new Origin();

  /** @internal */
  constructor(process: ServerProcess, takeOver: boolean, strict: boolean | undefined, options: ClientOptions) {
    this.address = process.address;
    this.#process = process;
    const connection = new Connection(settingsOf({ address: this.address, requestTimeout: 60_000 }, () => undefined));
    connection.added = ({ task, input, headers }, handle) =>
      this.#added.push({ kind: task.kind, input, headers, handle });
    connection.strict = strict ?? connection.strict;
    this.client = Client.on(connection, options);
    this.#clock = new Clock(this.client);
    if (process.testTime) this.#clock.followBeforeRequests(process.testTime);
    if (takeOver) overrides().push(connection);
  }

  /** The environment for other processes that are to use this server. */
  get env(): Record<string, string | undefined> {
    return {
      ...plainEnvironment(),
      SWITCHYARD_ADDRESS: this.address,
      ...(this.client.strict && { SWITCHYARD_STRICT: "1" }),
    };
  }

  /** Returns what this process has added, of one kind or of all. */
  added<I extends Schema = Schema, O extends Schema = Schema>(task?: Task<I, O>): Added<InputOf<I>, OutputOf<O>>[] {
    return this.#added.filter(({ kind }) => !task || kind === task.kind);
  }

  /** Runs handlers one at a time, until no task is left for them. Time limits apply only in strict mode. */
  async drain(handlers: readonly Handler[], options: DrainOptions = {}): Promise<Attempt[]> {
    const origin = this.client.strict ? this.#origin : new Origin();
    const drain = new Drain(this.client, this.#clock, this.#seenDead, origin, handlers, options);
    await this.#clock.follow(this.#process.testTime?.jumped() ?? 0);
    return drain.run();
  }

  /** Moves this process's tasks from the outbox, as the transaction sees it, to the server. Returns their number. */
  async relay(transaction: Transaction): Promise<number> {
    const ids = this.#added.map(({ handle }) => handle.id);
    return relay(this.client.connection, checked(transaction), ids);
  }

  /** Moves the server's clock, and waits until it has done what is due. */
  advance(by: r.Duration): Promise<void> {
    return this.#clock.advance(by);
  }

  /** Lets the wait with the first deadline time out, without moving the clock. The next `drain` goes on from there. */
  async timeOut(handle: TaskHandle): Promise<void> {
    const { state, raw } = await handleOf(handle).info();
    if (!raw.run?.waiting) throw new InvalidInput(`task ${handle.id} is ${state}, and waits at no step`);
    await handle.reschedule();
    await this.advance(0);
  }

  /** Stops the server. */
  async close(): Promise<void> {
    const at = overrides().indexOf(this.client.connection);
    if (at >= 0) overrides().splice(at, 1);
    await this.#process.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

export type { TestServer };
