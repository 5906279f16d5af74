// Gives a handler its input, and tells of the stored fields that its schema drops.
import { fieldName, unknownFields } from "../losses.js";
import { now } from "../retries.js";
import { checksNothing } from "../schema.js";
import type { Task } from "../task.js";
import { envelopeIn } from "../values/envelope.js";
import { ValueUnavailable } from "../values/errors.js";
import { NotRetryable } from "../verdicts.js";
import { warn } from "../warnings.js";
import * as wire from "../wire.js";
import { describeDropped, droppedNames, GOES_ON, readStored } from "./fields/dropped.js";
import { gapsOf } from "./fields/gaps.js";
import type { RunningJob } from "./job.js";
import { misfit } from "./redact.js";

const PERIOD = 60_000;
const MAX_PER_PERIOD = 100;
const MAX_TEXT = 4000;

const recent = new WeakMap<Task, { since: number; texts: Set<string> }>();

/** It holds once a minute for each text, and only for so many. */
function isNews(task: Task, text: string): boolean {
  let period = recent.get(task);
  if (!period || now() >= period.since + PERIOD) {
    period = { since: now(), texts: new Set() };
    recent.set(task, period);
  }
  const { size } = period.texts;
  return size < MAX_PER_PERIOD && period.texts.add(text.slice(0, MAX_TEXT)).size > size;
}

const unknownField = (problem: string): Error => Object.assign(new Error(problem), { name: "UnknownField" });

/** Returns the input, or with a schema a promise of it. */
export function inputOf(task: Task, payload: wire.Value, job: RunningJob): { ready: unknown } | Promise<unknown> {
  let value: unknown;
  try {
    value = wire.parse(payload, {});
  } catch {
    throw new NotRetryable(`the input of ${task.kind} is not JSON`, { type: "InvalidPayload" });
  }
  if (!job.client.values && Array.isArray(value) && envelopeIn(payload)) return undecoded(task, value, job);
  return checksNothing(task.input) ? { ready: value } : checked(task, value, job);
}

/** A worker without codecs passes an envelope on. If the schema refuses that, another worker may have them. */
function undecoded(task: Task, envelope: unknown, job: RunningJob): Promise<unknown> {
  const owner = job.inTest ? "startTestServer" : "the worker's client";
  const problem = `the input of ${task.kind} is encoded, but ${owner} has no option values; see docs/guides/values.md`;
  warn(problem);
  return checked(task, envelope, job).catch((error: unknown) => {
    throw error instanceof NotRetryable ? new ValueUnavailable(problem) : error;
  });
}

async function checked(task: Task, value: unknown, job: RunningJob): Promise<unknown> {
  const { client } = job;
  const input = await readStored(client, task.input, value, `the input of ${task.kind}`).catch((error: unknown) => {
    throw misfit(client, error, "InvalidPayload");
  });
  // A failure handler gets the input of another kind.
  const gaps = job.droppedFields === "ignore" || job.failed ? "" : gapsOf(value, input);
  if (gaps) await checkDropped(task, value, input, gaps, job);
  return input;
}

/** A newer producer or an older deploy may have stored fields that this worker would do without. */
async function checkDropped(task: Task, value: unknown, input: unknown, gaps: string, job: RunningJob): Promise<void> {
  const subject = `the input of ${task.kind}`;
  const { client, droppedFields } = job;
  // Strict mode refuses only what this simpler search finds, which programs rely on.
  const [refused] = client.strict && !droppedFields ? await unknownFields(task.input, value, input, true) : [];
  if (refused && !client.values) throw unknownField(describeDropped(subject, [fieldName(refused)]));
  const fails = !!refused || droppedFields === "fail";
  const run = job.run?.hasJournal ? job.run : undefined;
  if (!fails && !run && !isNews(task, gaps)) return;
  const names = await droppedNames(task.input, value, input, gaps);
  if (!names.length && !refused) return;
  const problem = describeDropped(subject, names);
  if (fails) throw unknownField(problem);
  if (run) await run.warnings.dropped(`${problem}, ${GOES_ON}`);
  else if (isNews(task, problem)) job.warnWorker(`${problem}, ${GOES_ON}`);
}
