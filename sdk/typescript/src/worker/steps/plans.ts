// What waits and the ends of a run record, and how they read their values.
import { InvalidInput } from "../../errors.js";
import { headers } from "../../options.js";
import * as r from "../../rules.js";
import type { Schema } from "../../schema.js";
import type { Prepared } from "../../task.js";
import { valueInfo } from "../../values/info.js";
import type { Plan } from "./call.js";
import { fieldsOf, timeoutOf } from "./fields.js";
import type { Run } from "./run.js";
import { valueOf } from "./values.js";

/** The server's clock is `ahead` by so many milliseconds. */
export function sleeping(time: unknown, ahead: number): Plan<void> {
  const until = typeof time === "object" && time ? Date.parse(r.moment(time)) : undefined;
  const wait = r.delay(until === undefined ? time : until - Date.now() - ahead);
  return { type: "SLEEP", begin: (store) => store(fieldsOf({ type: "STEP_TYPE_SLEEP", wait })), read: () => undefined };
}

export function receiving<T>(
  run: Run,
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
    ...(what === "message" ? { messages: names, needs: ["parallel_waits", "messages"] } : { signals: names }),
    begin: (store) => store(fields),
    async read(step) {
      if (!step.signal) return undefined;
      const schema = schemas.get(step.signal);
      const subject = `the ${what} ${JSON.stringify(step.signal)}`;
      if (!schema) throw new Error(`it has received ${subject}, which it no longer waits for`);
      return shape(step.signal, await valueOf(run, schema, step, subject));
    },
  };
}

/** Its value is whether no message is unread. */
export const FINISHING: Plan<boolean> = {
  type: "FINISH",
  needs: ["parallel_waits", "finish_steps"],
  begin: (store) => store('"type":"STEP_TYPE_FINISH"'),
  read: ({ signal }) => !signal,
};

/** Empties the journal. The task takes on the input and the headers of `next`, if there is one. */
export async function recordContinuation(run: Run, next: Prepared | undefined): Promise<void> {
  const signals = run.names.newNamesOfWaits();
  const type = fieldsOf({ type: "STEP_TYPE_CONTINUE", signals: signals.length ? signals : undefined });
  if (!next) return run.record({ fields: type });
  const { client, kind } = run.job;
  await next.check(client.strict);
  await client.around([next], async () => {
    const { values } = client;
    let { payload } = next;
    if (values) {
      const parent = run.job.valueInfo("payload");
      const info = valueInfo("payload", parent.namespace, parent.queue, { kind, headers: next.headers, parent });
      payload = await run.job.retryEncoding(() => values.encode(next.payload, info));
    }
    const spec = `{${fieldsOf({ kind, headers: headers(next.headers) })},"json":${payload}}`;
    return run.record({ fields: `${type},"children":[{"task":${spec}}]` });
  });
}
