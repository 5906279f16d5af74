// Tells of settings that undo a batch handler, once for each kind.
import type { Kind } from "../messages.js";
import { longestFill } from "./leases.js";
import { log } from "./log.js";

/** A definition is checked at the start. The settings of a queue or a producer show only in their tasks. */
export class BatchWarnings {
  private readonly oneAttempt = new Set<string>();
  private readonly shortWait = new Set<string>();

  checkAttempts({ name, batch }: Kind, maxAttempts: number | undefined): void {
    if (maxAttempts !== 1 || !batch || batch.size === 1 || batch.retrySingly || this.oneAttempt.has(name)) return;
    this.oneAttempt.add(name);
    const advice = `set ${batch.oneRequest ? "" : "retrySingly, or "}maxAttempts to 2 or more`;
    log("warn", `tasks of ${name} have one attempt, so one bad task can kill its whole batch; ${advice}`);
  }

  /** For a timeout that the server cannot defer. */
  checkWait({ name, batch }: Kind, timeout: number): void {
    const most = longestFill(timeout);
    if (!batch || batch.size === 1 || batch.wait <= most || this.shortWait.has(name)) return;
    this.shortWait.add(name);
    const change = `shortens the wait of ${name} from ${batch.wait / 1000} s to ${most / 1000} s`;
    log("warn", `until the server is upgraded, a timeout of ${timeout / 1000} s ${change}`);
  }
}
