// One call of a handler: from a payload to an outcome.
import { InvalidInput } from "../errors.js";
import type { Job } from "../job.js";
import { stringify } from "../json.js";
import { check, fieldName, unknownFields } from "../losses.js";
import { around, type Middleware } from "../middleware.js";
import { checksNothing, read } from "../schema.js";
import { Suspended } from "../steps/errors.js";
import type { Handler, Task } from "../task.js";
import { HoldFairnessKey, HoldQueue, NotRetryable, RetryAfter, Snooze } from "../verdicts.js";
import { advise } from "../warnings.js";
import * as wire from "../wire.js";
import { partsOf } from "./failure.js";
import type { RunningJob } from "./job.js";
import type { Outcome } from "./messages.js";

/** Runs around each handler. It can see or replace the handler's error, but not swallow it. */
export type JobMiddleware = Middleware<Job>;

export const COMPLETED: Outcome = { verdict: "completed" };

export interface Call {
  handler: Handler;
  middleware: readonly JobMiddleware[];
  job: RunningJob;
  payload: wire.Leased;
  resultBytes: number;
}

/** It never rejects. `thrown` is what the handler has thrown, for tests. */
export async function execute(call: Call, thrown?: (error: unknown) => void): Promise<Outcome> {
  const { middleware, job } = call;
  try {
    if (call.payload.journal || call.payload.startsAgain) await job.openRun().load();
    return await (middleware.length ? around(middleware, job, () => run(call)) : run(call));
  } catch (error) {
    thrown?.(error);
    // Middleware that wraps every error must not turn a wait into a failure.
    const ending = job.run?.ending?.error;
    if (ending instanceof Suspended) return { verdict: "released", suspendedAt: ending.step };
    if (error instanceof Snooze) {
      const hold =
        error instanceof HoldQueue
          ? {}
          : error instanceof HoldFairnessKey
            ? { fairnessKey: call.payload.fairnessKey ?? "" }
            : undefined;
      return { verdict: "released", delay: error.delay, hold: error.delay ? hold : undefined };
    }
    if (job.returnedLate) return { verdict: "stopped", returned: true };
    const verdict = job.noticed ? "stopped" : error instanceof NotRetryable ? "dead" : "failed";
    return { verdict, error: partsOf(error), delay: error instanceof RetryAfter ? error.delay : undefined };
  } finally {
    job.end();
  }
}

async function run({ handler, job, payload, resultBytes }: Call): Promise<Outcome> {
  const { task } = handler;
  let input: unknown;
  try {
    input = wire.parse(payload, {});
  } catch {
    throw new NotRetryable(`the input of ${task.kind} is not JSON`, { type: "InvalidPayload" });
  }
  if (!checksNothing(task.input)) input = await inputOf(task, input, job);
  let value: unknown;
  try {
    value = await handler.run(input as never, job);
  } catch (error) {
    await job.run?.close(error);
    throw error;
  }
  if (job.run) await job.run.complete();
  job.returned();
  return value === undefined && checksNothing(task.output)
    ? COMPLETED
    : completion(task, value, resultBytes, job.client.strict);
}

async function completion(task: Task, value: unknown, resultBytes: number, strict: boolean): Promise<Outcome> {
  const subject = `the result of ${task.kind}`;
  let result: string;
  try {
    result = await check(task.output, stringify(value ?? null, subject), value, subject, strict);
  } catch (error) {
    throw misfit(error, "InvalidResult");
  }
  const size = Buffer.byteLength(result);
  if (size > resultBytes) {
    const problem = `${subject} has ${size} bytes, but at most ${resultBytes} are allowed; return a reference`;
    throw new NotRetryable(problem, { type: "ResultTooLarge" });
  }
  return value === undefined ? COMPLETED : { verdict: "completed", result };
}

/** A value that does not fit never will. A check that has failed to run may pass later. */
function misfit(error: unknown, type: string): unknown {
  return error instanceof InvalidInput ? new NotRetryable(error.message, { type }) : error;
}

/** A newer producer may have sent fields that this worker would do without. */
async function inputOf({ kind, input: schema }: Task, value: unknown, job: RunningJob): Promise<unknown> {
  const input = await read(schema, value, `the input of ${kind}`).catch((error: unknown) => {
    throw misfit(error, "InvalidPayload");
  });
  const [unknown] = job.failed ? [] : await unknownFields(schema, value, input, job.client.strict);
  if (!unknown) return input;
  const problem = `the input of ${kind} has the field ${fieldName(unknown)}, which this worker does not know`;
  if (job.client.strict) throw Object.assign(new Error(problem), { name: "UnknownField" });
  advise(`${problem}, so the task runs without it`);
  return input;
}
