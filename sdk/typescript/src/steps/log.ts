// A task's log, for callers.
import { LONG_WAIT, OUTAGE } from "../awaits.js";
import type { TaskHandle } from "../handle.js";
import * as r from "../rules.js";
import { now } from "../retries.js";
import type * as wire from "../wire.js";
import { get } from "./call.js";
import { noCodecs, startsLikeEnvelope } from "./envelopes.js";

export interface LogLine {
  /** It starts at 1. Pass it as `cursor` to go on after this line. */
  readonly number: number;
  readonly text: string;
  readonly level: string;
  readonly time: Date;
  readonly attempt: number;
  /** The step that wrote it, if any. */
  readonly step?: string;
  /** It rises with each start of the handler. Lines of a step with another `run` or `stepAttempt` are from another call. */
  readonly run?: number;
  /** For a step with attempts of its own. */
  readonly stepAttempt?: number;
  /** How many lines just before this one were dropped. */
  readonly dropped: number;
  /** Why an encoded line cannot be decoded. Its text is then "(encrypted)". */
  readonly valueError?: Error;
}

export interface FollowOptions {
  /** The number of the last line or entry that you have, or -n for the last n. By default it reads from the start. */
  cursor?: number;
  /** With false, it ends after those that are stored now. */
  wait?: boolean;
  /** Ends it with the signal's reason. */
  signal?: AbortSignal;
}

interface Page {
  lines: (wire.LogLine & { number: string; attempt: number; run?: number })[];
  cursor: string;
  more: boolean;
  done: boolean;
}

/** @internal */
export function followOptions(options: FollowOptions): FollowOptions {
  const rules: r.Rules<FollowOptions> = {
    cursor: r.integer(-Infinity, Infinity, "a whole number"),
    wait: r.flag,
    signal: r.signal,
  };
  return r.render(options, rules);
}

async function decodeLine({ client }: TaskHandle, stored: string): Promise<Pick<LogLine, "text" | "valueError">> {
  try {
    if (!client.values) throw noCodecs("the line");
    const { json } = await client.values.decodePayload({ json: JSON.parse(stored) }, "log");
    return { text: typeof json === "string" ? json : stored };
  } catch (error) {
    return error instanceof SyntaxError ? { text: stored } : { text: "(encrypted)", valueError: error as Error };
  }
}

/** Yields the lines of a task's log as they are written, through retries and waits, until the task has ended or is dead. */
export async function* followLog(
  handle: TaskHandle,
  options: FollowOptions = {},
): AsyncGenerator<LogLine, void, undefined> {
  const { cursor: start = 0, wait: waits = true, signal } = followOptions(options);
  const wait = waits ? LONG_WAIT : 0;
  for (let cursor = String(start), last = start; ;) {
    const call = { wait, signal, deadline: waits ? now() + wait + OUTAGE : undefined };
    const page = await get<Page>(handle, "log", { cursor, wait: r.seconds(wait) }, call);
    for (const { text, level, time, attempt, step, run, stepAttempt, ...line } of page.lines) {
      const number = Number(line.number);
      const dropped = last < 0 ? 0 : number - last - 1;
      const decoded = startsLikeEnvelope(text) ? await decodeLine(handle, text) : { text };
      yield {
        number,
        ...decoded,
        level,
        time: new Date(time),
        attempt,
        step: step || undefined,
        run,
        stepAttempt,
        dropped,
      };
      last = number;
    }
    if (page.done || !(waits || page.more)) return;
    cursor = page.cursor;
  }
}
