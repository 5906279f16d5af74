// What each type of step records, and how it reads its value.
import { checked, type Client } from "../../client.js";
import { InvalidInput } from "../../errors.js";
import { TaskHandle } from "../../handle.js";
import { stringify } from "../../json.js";
import { check } from "../../losses.js";
import type { TaskRef } from "../../options.js";
import * as r from "../../rules.js";
import { checksNothing, read, type Schema } from "../../schema.js";
import type { Prepared } from "../../task.js";
import { now } from "../../transport.js";
import { NotRetryable, Snooze } from "../../verdicts.js";
import * as wire from "../../wire.js";
import { partsOf } from "../failure.js";
import { hasFailed, isFinished } from "./journal.js";
import { failureIn, type Plan, type Run, type Store } from "./run.js";
import { inStep } from "./scope.js";

const fieldsOf = (fields: r.Fields): string => JSON.stringify(fields).slice(1, -1);

const timeoutOf = (options: unknown = {}): unknown => r.render(options, { timeout: r.delay }).timeout;

const valueOf = (schema: Schema, { value }: wire.Step, subject: string): unknown =>
  checksNothing(schema)
    ? (wire.decode(value) ?? null)
    : read(schema, wire.parse(value, null), `${subject} does not fit`);

export function running(run: Run, name: string, schema: Schema, action: () => unknown): Plan<unknown> {
  const { job } = run;
  return {
    type: "RUN",
    async begin(store) {
      const started = now();
      const elapsed = (): string => `"elapsed":"${r.seconds(now() - started)}"`;
      let value: unknown;
      try {
        value = await inStep(run, name, action);
      } catch (error) {
        job.throwIfAborted();
        if (error instanceof Snooze || (run.ending && error === run.ending.error)) throw error;
        const failure = fieldsOf({ error: partsOf(error), notRetryable: error instanceof NotRetryable });
        const step = await store(`${failure},${elapsed()}`, true);
        if (step && isFinished(step)) return step;
        throw run.end(error);
      }
      if (job.noticed) job.throwIfAborted(); // The function may have left its work undone.
      let json = stringify(value ?? null, "its value");
      if (!checksNothing(schema)) json = await check(schema, json, value, "its value", job.client.strict);
      const stored = await store(value === undefined ? elapsed() : `"value":{"json":${json}},${elapsed()}`);
      const own = value === undefined ? undefined : { json: JSON.parse(json) as unknown };
      return stored ?? { name, type: "STEP_TYPE_RUN", state: "STEP_STATE_COMPLETED", value: own };
    },
    read: (step) => (checksNothing(schema) ? wire.decode(step.value) : valueOf(schema, step, "its recorded value")),
  };
}

/** The server's clock is `ahead` by so many milliseconds. */
export function sleeping(time: unknown, ahead: number): Plan<void> {
  const until = typeof time === "object" && time ? Date.parse(r.moment(time)) : undefined;
  const wait = r.delay(until === undefined ? time : until - Date.now() - ahead);
  return { type: "SLEEP", begin: (store) => store(fieldsOf({ type: "STEP_TYPE_SLEEP", wait })), read: () => undefined };
}

export function receiving<T>(
  signals: Map<string, Schema>,
  options: unknown,
  shape: (name: string, value: unknown) => T,
): Plan<T | undefined> {
  if (!signals.size) throw new InvalidInput("name at least one signal");
  const fields = fieldsOf({ type: "STEP_TYPE_RECEIVE", signals: [...signals.keys()], wait: timeoutOf(options) });
  return {
    type: "RECEIVE",
    begin: (store) => store(fields),
    async read(step) {
      if (!step.signal) return undefined;
      const [schema, subject] = [signals.get(step.signal), `the signal ${JSON.stringify(step.signal)}`];
      if (!schema) throw new Error(`it has received ${subject}, which it no longer waits for`);
      return shape(step.signal, await valueOf(schema, step, subject));
    },
  };
}

export function gathering(client: Client, children: Prepared[], options: unknown, settled: boolean): Plan<unknown[]> {
  const fields = { type: "STEP_TYPE_GATHER", wait: timeoutOf(options), ignoreFailures: settled };
  const outcomeOf = async (step: wire.Step, i: number): Promise<unknown> => {
    if (hasFailed(step) && settled) return { status: "rejected", reason: failureIn(step) };
    if (hasFailed(step)) throw new Error(`it was recorded by gatherSettled, and the child at index ${i} has failed`);
    const value = await valueOf((children[i] as Prepared).task.output, step, `the result at index ${i}`);
    return settled ? { status: "fulfilled", value } : value;
  };
  return {
    type: "GATHER",
    children: children.length,
    begin: (store) => start(client, children, fields, store),
    read: (_, steps) => Promise.all(steps.map(outcomeOf)),
  };
}

export function adding<Result>(client: Client, child: Prepared): Plan<TaskHandle<Result>> {
  return {
    type: "ADD",
    begin: (store) => start(client, [child], { type: "STEP_TYPE_ADD" }, store),
    read: ({ task }) => new TaskHandle(client, task as TaskRef, child.task.output),
  };
}

/** Children pass the same checks and middleware as other adds. */
async function start(client: Client, children: Prepared[], fields: r.Fields, store: Store): ReturnType<Store> {
  if (children.some((child) => child.ownId || child.stickyWorker || child.transaction)) {
    throw new InvalidInput("a child can have no id or stickyWorker, and no transaction");
  }
  return client.around(await checked(children, client.strict), () => {
    const specs = children.map((child) => `{"queue":"${child.queue}","task":${child.encode({ id: undefined })}}`);
    return store(`${fieldsOf(fields)},"children":[${specs.join()}]`);
  });
}
