// One call of a handler: from a payload to an outcome.
import { InvalidInput, messageOf } from "../errors.js";
import type { Job } from "../job.js";
import { stringify } from "../json.js";
import { around, type Middleware } from "../middleware.js";
import { check, read, UNCHECKED } from "../schema.js";
import type { Handler, Task } from "../task.js";
import { NotRetryable, RetryAfter, Snooze } from "../verdicts.js";
import * as wire from "../wire.js";
import { type RunningJob, wellFormed } from "./job.js";
import type { Outcome } from "./messages.js";

/** Runs around each handler. It can see or replace the handler's error, but not swallow it. */
export type JobMiddleware = Middleware<Job>;

export const COMPLETED: Outcome = { verdict: "completed" };

const MAX_TEXT = 16 << 10;
const MAX_TYPE = 60;
const MAX_CAUSES = 5;

export interface Call {
  handler: Handler;
  middleware: readonly JobMiddleware[];
  job: RunningJob;
  payload: wire.Value;
  resultBytes: number;
}

/** It never rejects. `thrown` is what the handler has thrown, for tests. */
export async function execute(call: Call, thrown?: (error: unknown) => void): Promise<Outcome> {
  const { middleware, job } = call;
  try {
    return await (middleware.length ? around(middleware, job, () => run(call)) : run(call));
  } catch (error) {
    thrown?.(error);
    if (error instanceof Snooze) return { verdict: "released", delay: error.delay };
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
  if (task.input !== UNCHECKED) {
    input = await read(task.input, input, `the input of ${task.kind}`).catch((error: unknown) => {
      throw misfit(error, "InvalidPayload");
    });
  }
  const value: unknown = await handler.run(input as never, job);
  if (job.noticed) return { verdict: "stopped" };
  return value === undefined && task.output === UNCHECKED ? COMPLETED : completion(task, value, resultBytes);
}

async function completion(task: Task, value: unknown, resultBytes: number): Promise<Outcome> {
  const subject = `the result of ${task.kind}`;
  let result: string;
  try {
    result = stringify(value ?? null, subject);
    await check(task.output, result, value, subject);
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

/** Describes whatever was thrown, even if reading it throws. */
function partsOf(error: unknown): wire.ErrorParts {
  try {
    const verdict = error instanceof NotRetryable || error instanceof RetryAfter ? error : undefined;
    const origin = verdict?.cause ?? error;
    return {
      type: wellFormed((verdict?.type || typeOf(origin)).slice(0, MAX_TYPE)),
      message: fit(messageOf(error) || messageOf(origin)),
      stack: fit(stackOf(error)),
      details: verdict?.details === undefined ? undefined : detailsOf(verdict.details),
    };
  } catch {
    return { type: "Error", message: fit(messageOf(error)) };
  }
}

function typeOf(error: unknown): string {
  const { name, constructor } = Object(error) as { name?: unknown; constructor?: { name: string } };
  if (typeof name !== "string" || !name) return "Error";
  // Many subclasses do not set their name.
  return name === "Error" ? constructor?.name || name : name;
}

function stackOf(error: unknown): string {
  const stacks: string[] = [];
  for (let next = error; next != null && stacks.length < MAX_CAUSES; next = (next as Error).cause) {
    const { stack } = next as { stack?: unknown };
    stacks.push(typeof stack === "string" ? stack : messageOf(next));
  }
  return stacks.join("\nCaused by: ");
}

function detailsOf(details: unknown): wire.Value {
  try {
    const json = stringify(details, "the details are not JSON");
    return json.length <= MAX_TEXT ? { json: JSON.parse(json) as unknown } : { text: fit(json) };
  } catch (error) {
    return { text: fit(messageOf(error)) };
  }
}

/** Returns a text that fits into a request. The server shortens it further. */
function fit(text: string): string {
  return wellFormed(text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT / 2)}…${text.slice(-MAX_TEXT / 2)}` : text);
}
