// Keeps the schedules that a worker declares.
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../client.js";
import { messageOf, ServerError } from "../errors.js";
import { retryable } from "../transport.js";
import { ValueUnavailable } from "../values/errors.js";
import type { Level } from "./messages.js";
import type { Config } from "./options.js";

const PRUNE_EVERY = 60_000;

/** It goes on until the signal ends it, and rejects if the server refuses a schedule. */
export async function keepSchedules(
  client: Client,
  { schedules, name }: Config,
  log: (level: Level, message: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const owner = name ? { owner: name } : {};
  for (const schedule of schedules) {
    for (let stored = false; !stored;) {
      try {
        await client.schedules.put(schedule, owner);
        stored = true;
      } catch (error) {
        if (error instanceof ValueUnavailable)
          log("warn", `cannot store schedule ${schedule.name} yet: ${error.message}`);
        else if (!retryable(error)) {
          throw error instanceof ServerError
            ? new ServerError(error.reason, `schedule ${schedule.name}: ${error.detail}`)
            : error;
        }
        await sleep(1000, undefined, { signal });
      }
    }
  }

  // Pruning marks the owner's other schedules for deletion, and names ours that somebody has deleted.
  const keep = schedules.map(({ queue, name }) => ({ queue, name }));
  while (name) {
    try {
      const { transport } = client.connection;
      const path = `${transport.root}/schedules:prune`;
      const { missing = [] } = await transport.request<{ missing?: typeof keep }>(
        "POST",
        path,
        { ...owner, keep },
        { signal },
      );
      for (const schedule of schedules) {
        const lost = missing.some(({ queue, name }) => queue === schedule.queue && name === schedule.name);
        if (lost) await client.schedules.put(schedule, owner);
      }
    } catch (error) {
      // A worker without schedules need not have the right to manage them.
      if (schedules.length && !signal.aborted) log("warn", `cannot prune schedules: ${messageOf(error)}`);
    }
    await sleep(PRUNE_EVERY, undefined, { signal });
  }
}
