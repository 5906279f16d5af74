// One call of a handler: from a payload to an outcome.
import type { Job } from "../job.js";
import { stringify } from "../json.js";
import { check } from "../losses.js";
import { around, type Middleware } from "../middleware.js";
import { checksNothing } from "../schema.js";
import { Suspended } from "../steps/errors.js";
import type { Handler, Task } from "../task.js";
import { within } from "../values/concurrency.js";
import { InvalidEnvelope, ValueUnavailable } from "../values/errors.js";
import type { ValueCodecs } from "../values/value-codecs.js";
import { HoldFairnessKey, HoldLimit, HoldQueue, NotRetryable, RetryAfter, Snooze } from "../verdicts.js";
import type * as wire from "../wire.js";
import { BatchCall } from "./batch-call.js";
import { failedStepOf, partsOf } from "./failure.js";
import { inputOf } from "./input.js";
import type { RunningJob } from "./job.js";
import type { Hold, Outcome } from "./messages.js";
import { misfit, redact } from "./redact.js";
import { ignore } from "./steps/promise.js";
import { storedError } from "./texts.js";

/** Runs around each handler. It can see or replace the handler's error, but not swallow it. */
export type JobMiddleware = Middleware<Job>;

export const COMPLETED: Outcome = { verdict: "completed" };

/** How long a task pauses that cannot read a value in its last attempt. */
const UNAVAILABLE_PAUSE = 10_000;
/** Up to this age, a task also waits for a value that its store does not have. */
const MISSING_VALUE_TIME = 24 * 3_600_000;

export interface Call {
  handler: Handler;
  middleware: readonly JobMiddleware[];
  job: RunningJob;
  payload: wire.Leased;
  resultBytes: number;
  /** Without it, a batch handler gets this job alone. */
  batch?: BatchCall;
  /** `execute` sets it when it calls the handler. */
  started?: true;
}

/** It never rejects. `thrown` is what the handler has thrown, for tests. */
export async function execute(call: Call, thrown?: (error: unknown) => void): Promise<Outcome> {
  const { middleware, job, handler } = call;
  const { values } = job.client;
  if (handler.batch) call.batch ??= new BatchCall(handler, [job]);
  try {
    const payload = values ? await decodeInTime(call, values) : call.payload;
    if (!values && hasJournal(call)) await job.openRun().load();
    if (values) job.throwIfAborted(); // A store may have been slow.
    return await (middleware.length ? around(middleware, job, () => run(call, payload)) : run(call, payload));
  } catch (error) {
    redact(job.client, error);
    thrown?.(error);
    // Middleware that wraps every error must not turn a wait into a failure.
    const ending = job.run?.ending?.error;
    if (ending instanceof Suspended) return { verdict: "released", suspendedAt: ending.step };
    const refusal = job.costs?.refusal;
    if (refusal && (ending ?? refusal) === refusal) return { verdict: "released", delay: 0 };
    if (error instanceof Snooze) {
      return { verdict: "released", delay: error.delay, hold: error.delay ? holdOf(error, call.payload) : undefined };
    }
    if (job.returnedLate) return { verdict: "stopped", returned: true };
    if (error instanceof ValueUnavailable && waitsForValue(call, error)) {
      job.warn(`${error.message}; this is its last attempt, so it is released instead of failed`);
      return { verdict: "released", delay: UNAVAILABLE_PAUSE };
    }
    const permanent = error instanceof NotRetryable || error instanceof InvalidEnvelope;
    const verdict = job.noticed ? "stopped" : permanent ? "dead" : "failed";
    const delay = error instanceof RetryAfter ? error.delay : undefined;
    const step = failedStepOf(error);
    const failedStep = step && job.run ? job.run.names.resolve(step).recorded : step;
    const parts = partsOf(error);
    return { verdict, error: job.client.encodesTexts ? await storedError(job, parts) : parts, failedStep, delay };
  } finally {
    if (job.encodingLines) await job.encodingLines;
    job.end();
    call.batch?.stopExpecting(job);
  }
}

function holdOf(error: Snooze, { fairnessKey = "" }: wire.Leased): Hold | undefined {
  const isA = (type: typeof HoldQueue): boolean => error instanceof type;
  if (isA(HoldLimit)) return { limit: true };
  if (isA(HoldFairnessKey)) return { fairnessKey };
  return isA(HoldQueue) ? {} : undefined;
}

const hasJournal = ({ payload }: Call): boolean => !!(payload.journal ?? payload.startsAgain);

/** It gives up before the attempt ends, so that a store that hangs is not reported as the handler's timeout. */
function decodeInTime(call: Call, values: ValueCodecs): Promise<wire.Value> {
  const decoded = decode(call, values);
  return values.names.every((name) => name === "aes-gcm") ? decoded : within(0.75 * call.job.timeout, decoded);
}

async function decode(call: Call, values: ValueCodecs): Promise<wire.Value> {
  const { job } = call;
  let payload: wire.Value;
  try {
    payload = await values.decodePayload(call.payload);
  } catch (error) {
    payload = withoutPayload(call, error);
  }
  if (call.payload.checkpoint) await job.decodeCheckpoint(values);
  if (job.headers["switchyard-failure"]?.includes("$switchyard")) await job.decodeFailure(values);
  if (hasJournal(call)) await job.openRun().load();
  return payload;
}

/** A failure handler has the payload of the failed task. If that is gone, one without a schema still runs. */
function withoutPayload({ job, handler, payload }: Call, error: unknown): wire.Value {
  const gone = error instanceof ValueUnavailable && error.missing;
  if (!gone || !job.failed || !checksNothing(handler.task.input)) throw error;
  if (job.failed.error?.type !== "ValueUnavailable" && !isOld(payload)) throw error;
  return { json: null };
}

/** Both times are the server's. */
const isOld = ({ leaseDeadline, addedAt }: wire.Leased): boolean =>
  Date.parse(leaseDeadline) - Date.parse(addedAt ?? "") >= MISSING_VALUE_TIME;

/** A missing key must not kill tasks. In a test nobody would bring it, so there the task dies with the cause. */
function waitsForValue({ job, handler, payload, started }: Call, error: ValueUnavailable): boolean {
  if (error.writing || job.inTest || (handler.atMostOnce && started)) return false;
  if (error.missing && isOld(payload)) return false;
  return job.attempt === job.maxAttempts;
}

async function run(call: Call, payload: wire.Value): Promise<Outcome> {
  const { handler, job, batch, resultBytes } = call;
  const { task } = handler;
  const read = inputOf(task, payload, job);
  const input = read instanceof Promise ? await read : read.ready;
  call.started = true;
  let value: unknown;
  try {
    value = await (batch ? batch.join(input, job) : handler.run(input as never, job));
  } catch (error) {
    if (job.costs) await job.costs.close();
    try {
      await job.run?.close(error);
    } finally {
      if (job.streams) await job.streams.close().catch(ignore); // The handler's error goes first.
    }
    throw error;
  }
  if (job.costs) await job.costs.close();
  if (job.run) await job.run.complete();
  if (job.streams) await job.streams.close();
  job.returned();
  return value === undefined && checksNothing(task.output) ? COMPLETED : completion(task, value, resultBytes, job);
}

async function completion(task: Task, value: unknown, resultBytes: number, job: RunningJob): Promise<Outcome> {
  const { strict, values } = job.client;
  const subject = `the result of ${task.kind}`;
  let result: string;
  try {
    result = await check(task.output, stringify(value ?? null, subject), value, subject, strict);
  } catch (error) {
    throw misfit(job.client, error, "InvalidResult");
  }
  if (values && value !== undefined) {
    try {
      result = await job.retryEncoding(() => values.encode(result, job.valueInfo("result")));
    } catch (error) {
      throw misfit(job.client, error, "ResultTooLarge");
    }
  }
  const size = Buffer.byteLength(result);
  if (size > resultBytes) {
    const problem = `${subject} has ${size} bytes, but at most ${resultBytes} are allowed; to offload it, see docs/guides/values.md`;
    throw new NotRetryable(problem, { type: "ResultTooLarge" });
  }
  return value === undefined ? COMPLETED : { verdict: "completed", result };
}
