// Puts the limits that a worker declares.
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../client.js";
import { ServerError, ServerTooOld } from "../errors.js";
import { Limits } from "../limits/limits.js";
import { retryable } from "../transport.js";
import type { Config } from "./options.js";

/** It outlasts an outage, and rejects if the server refuses a limit. */
export async function putLimits(client: Client, { limits }: Config, signal: AbortSignal): Promise<void> {
  for (const [name, settings] of Object.entries(limits)) {
    for (let stored = false; !stored;) {
      try {
        await new Limits(client).put(name, settings);
        stored = true;
      } catch (error) {
        if (!retryable(error)) {
          const named = error instanceof ServerError && !(error instanceof ServerTooOld);
          throw named ? new ServerError(error.reason, `limit ${name}: ${error.detail}`) : error;
        }
        await sleep(1000, undefined, { signal });
      }
    }
  }
}
