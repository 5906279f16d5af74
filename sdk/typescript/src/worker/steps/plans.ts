// What waits and children record, and how they read their values.
import { checked } from "../../client.js";
import { InvalidInput } from "../../errors.js";
import { TaskHandle } from "../../handle.js";
import { headers, type TaskRef } from "../../options.js";
import * as r from "../../rules.js";
import { checksNothing, read, type Schema } from "../../schema.js";
import { about } from "../../steps/errors.js";
import type { Prepared } from "../../task.js";
import * as wire from "../../wire.js";
import type { RunningJob } from "../job.js";
import type { Plan, Store } from "./call.js";
import { digestOf, keyed, match } from "./digest.js";
import { failureIn } from "./errors.js";
import { hasFailed } from "./journal.js";
import type { Run } from "./run.js";

export const fieldsOf = (fields: r.Fields): string => JSON.stringify(fields).slice(1, -1);

const timeoutOf = (options: unknown = {}): unknown => r.render(options, { timeout: r.delay }).timeout;

export const valueOf = (schema: Schema, { value }: wire.Step, subject: string): unknown =>
  checksNothing(schema)
    ? (wire.decode(value) ?? null)
    : read(schema, wire.parse(value, null), `${subject} does not fit`);

/** The server's clock is `ahead` by so many milliseconds. */
export function sleeping(time: unknown, ahead: number): Plan<void> {
  const until = typeof time === "object" && time ? Date.parse(r.moment(time)) : undefined;
  const wait = r.delay(until === undefined ? time : until - Date.now() - ahead);
  return { type: "SLEEP", begin: (store) => store(fieldsOf({ type: "STEP_TYPE_SLEEP", wait })), read: () => undefined };
}

export function receiving<T>(
  what: "signal" | "message",
  schemas: Map<string, Schema>,
  options: unknown,
  shape: (name: string, value: unknown) => T,
): Plan<T | undefined> {
  if (!schemas.size) throw new InvalidInput(`name at least one ${what}`);
  const type = what === "signal" ? "RECEIVE" : "NEXT_MESSAGE";
  const names = [...schemas.keys()];
  const fields = fieldsOf({ type: `STEP_TYPE_${type}`, signals: names, wait: timeoutOf(options) });
  return {
    type,
    ...(what === "message" && { messages: names, needs: ["parallel_waits", "messages"] }),
    begin: (store) => store(fields),
    async read(step) {
      if (!step.signal) return undefined;
      const schema = schemas.get(step.signal);
      const subject = `the ${what} ${JSON.stringify(step.signal)}`;
      if (!schema) throw new Error(`it has received ${subject}, which it no longer waits for`);
      return shape(step.signal, await valueOf(schema, step, subject));
    },
  };
}

export function gathering(
  run: Run,
  name: string,
  children: Prepared[],
  options: unknown,
  settled: boolean,
): Plan<unknown[]> {
  const digests = children.map(digestOf);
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
    begin: (store) => start(run, name, children, digests, fields, store),
    read: (_, steps) => Promise.all(pair(run.job, name, digests, steps).map(outcomeOf)),
  };
}

export function adding<Result>(run: Run, name: string, child: Prepared): Plan<TaskHandle<Result>> {
  const digests = [digestOf(child)];
  return {
    type: "ADD",
    begin: (store) => start(run, name, [child], digests, { type: "STEP_TYPE_ADD" }, store),
    read(step) {
      pair(run.job, step.name, digests, [step]);
      return new TaskHandle(run.job.client, step.task as TaskRef, child.task.output);
    },
  };
}

/** Empties the journal. The task takes on the input and the headers of `next`, if there is one. */
export async function recordContinuation(run: Run, next: Prepared | undefined): Promise<void> {
  const type = '"type":"STEP_TYPE_CONTINUE"';
  if (!next) return run.record({ fields: type });
  const { client, kind } = run.job;
  await next.check(client.strict);
  await client.around([next], async () => {
    const { values } = client;
    const payload = values ? await run.job.retryEncoding(() => values.encode(next.payload)) : next.payload;
    const spec = `{${fieldsOf({ kind, headers: headers(next.headers) })},"json":${payload}}`;
    return run.record({ fields: `${type},"children":[{"task":${spec}}]` });
  });
}

function pair(job: RunningJob, name: string, digests: string[], entries: wire.Step[]): wire.Step[] {
  const { paired, changed } = match(keyed(job.client.values, digests, entries), entries);
  if (changed)
    job.warn(about(name, "a child has another kind or input than when it was added, so its position decides"));
  return paired;
}

/** Children pass the same checks and middleware as other adds. */
async function start(
  run: Run,
  name: string,
  children: Prepared[],
  plainDigests: string[],
  fields: r.Fields,
  store: Store,
): Promise<void> {
  const { client } = run.job;
  if (children.some((child) => child.ownId || child.stickyWorker || child.transaction)) {
    throw new InvalidInput("a child can have no id or stickyWorker, and no transaction");
  }
  const { values } = client;
  const entry = run.journal.entries.get(name);
  const digests = keyed(values, plainDigests, entry?.step.digest ? [entry.step] : (entry?.children ?? []));
  const fieldsWith = (payloads?: Map<Prepared, string>): string => {
    const specs = children.map((child, i) => {
      const head = fieldsOf({ queue: child.queue, digest: run.recorder.parallel ? digests[i] : undefined });
      return `{${head},"task":${child.encode(payloads, { id: undefined })}}`;
    });
    return `${fieldsOf(fields)},"children":[${specs.join()}]`;
  };
  await client.around(await checked(children, client.strict), () =>
    store(values ? run.job.retryEncoding(() => values.encodeInputs(children)).then(fieldsWith) : fieldsWith()),
  );
}
