// A task's journal, for callers.
import type { TaskHandle } from "../handle.js";
import { date, type Failure, failureOf } from "../info.js";
import type { TaskRef } from "../options.js";
import * as r from "../rules.js";
import { report } from "../warnings.js";
import * as wire from "../wire.js";
import { get, handleOf, STEPS } from "./call.js";

export interface StepInfo {
  readonly name: string;
  /** What earlier code calls it, if it was renamed before it began. */
  readonly formerName?: string;
  /** The children of a gather follow it, with the same name. */
  readonly type:
    "run" | "sleep" | "receive" | "gather" | "add" | "child" | "signal" | "next_message" | "message" | "finish";
  readonly state: "completed" | "failed" | "retrying" | "waiting" | "abandoned";
  /** Steps are numbered from 1 as they end. */
  readonly order?: number;
  /** For a step with attempts of its own: how many have failed. */
  readonly failures?: number;
  /** It needs the right "payloads". */
  readonly value: unknown;
  /** Why the codecs could not decode `value`, which is then undefined. */
  readonly valueError?: Error;
  /** The last one, which a completed step has overcome. */
  readonly error?: Failure;
  /** The signal or message that has ended a wait. */
  readonly signal?: string;
  /** For a signal that was sent to an address: the name of that wait. */
  readonly addressee?: string;
  readonly task?: TaskRef;
  readonly startedAt?: Date;
  readonly endedAt?: Date;
  /** When a wait ends at the latest. */
  readonly deadline?: Date;
  /** The step as the HTTP API returns it. */
  readonly raw: Record<string, unknown>;
}

function stepOf(step: wire.Step): StepInfo {
  const { name, type, state, value, error, signal, task, details, order, failures } = step;
  const info = {
    name,
    formerName: step.formerName,
    type: type.replace("STEP_TYPE_", "").toLowerCase(),
    state: state.replace("STEP_STATE_", "").toLowerCase(),
    value: wire.decode(value),
    error: error && failureOf(error),
    signal: signal || undefined,
    addressee: details?.addressee,
    task,
    order,
    failures,
    startedAt: date(details?.startedAt),
    endedAt: date(details?.endedAt),
    deadline: date(details?.deadline),
  };
  return Object.defineProperty(info, "raw", { value: step }) as StepInfo;
}

/** Returns the steps, signals, unread messages and children of a task, in the order in which they were recorded. */
export async function listSteps(handle: TaskHandle): Promise<StepInfo[]> {
  const steps: StepInfo[] = [];
  let pageToken = "";
  do {
    const page = await get<wire.Journal>(handle, "steps", { pageToken });
    for (const step of page.steps ?? []) {
      const info = stepOf(step);
      await handle.client.values?.decodeInto(info, { step });
      steps.push(info);
    }
    pageToken = page.nextPageToken ?? "";
  } while (pageToken);
  return steps;
}

/** Redrives a dead task so that a step and all later ones run again, and returns their number. */
export async function redriveFromStep(handle: TaskHandle, step: string): Promise<number> {
  type Redriven = { discarded: number; warnings?: string[] };
  const redriven = await handleOf(handle).call<Redriven>(":redriveFromStep", { step: r.text(step) }, STEPS);
  for (const warning of redriven.warnings ?? []) report(`task ${handle.id}: ${warning}`);
  return redriven.discarded;
}
