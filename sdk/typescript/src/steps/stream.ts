// A task's streams, for callers.
import { LONG_WAIT, OUTAGE } from "../awaits.js";
import type { TaskHandle } from "../handle.js";
import { now } from "../retries.js";
import * as r from "../rules.js";
import { report } from "../warnings.js";
import * as wire from "../wire.js";
import { get } from "./call.js";
import { isEnvelope, noCodecs } from "./envelopes.js";
import { followOptions, type FollowOptions } from "./log.js";

/** One write to a stream. */
export interface StreamEntry<T = unknown> {
  /** It starts at 1. Pass it as `cursor` to go on after this entry. */
  readonly number: number;
  readonly value: T;
  readonly time: Date;
  readonly attempt: number;
  /** The step that wrote it, if any. */
  readonly step?: string;
  /** This step, or without one the handler, has started again. Discard the earlier entries that have the same `step`. */
  readonly restarted: boolean;
  /** How many entries are missing just before this one. */
  readonly dropped: number;
}

interface Page {
  entries: {
    number: string;
    value: wire.Value;
    time: string;
    attempt: number;
    step: string;
    restarted: boolean;
    dropped: string;
  }[];
  cursor: string;
  more: boolean;
  done: boolean;
  warning: string;
}

async function decode({ client }: TaskHandle, name: string, stored: wire.Value): Promise<unknown> {
  if (client.values) return wire.decode(await client.values.decodePayload(stored, "stream"));
  if (isEnvelope(stored.json)) throw noCodecs(`stream ${JSON.stringify(name)}`);
  return wire.decode(stored);
}

/**
 * Yields the entries of a task's stream as they are written, through retries and waits, until the task has ended or is
 * dead. `handle.result()` tells which. Nothing checks that the values have the type `T`.
 */
export async function* followStream<T = unknown>(
  handle: TaskHandle,
  name: string,
  options: FollowOptions = {},
): AsyncGenerator<StreamEntry<T>, void, undefined> {
  r.expect(typeof name === "string", "the name of a stream", name);
  const { cursor: start = 0, wait: waits = true, signal } = followOptions(options);
  const wait = waits ? LONG_WAIT : 0;
  for (let cursor = String(start); ;) {
    const call = { needs: ["streams"], wait, signal, deadline: waits ? now() + wait + OUTAGE : undefined };
    const page = await get<Page>(handle, "stream", { stream: name, cursor, wait: r.seconds(wait) }, call);
    for (const { number, value, time, attempt, step, restarted, dropped } of page.entries) {
      yield {
        number: Number(number),
        value: (await decode(handle, name, value)) as T,
        time: new Date(time),
        attempt,
        step: step || undefined,
        restarted,
        dropped: Number(dropped),
      };
    }
    if (page.warning) report(page.warning);
    if (page.done || !(waits || page.more)) return;
    cursor = page.cursor;
  }
}
