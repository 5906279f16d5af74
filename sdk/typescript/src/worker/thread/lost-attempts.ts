// Tells Sentry about attempts that no worker has reported on. That alone is no crash: a handler may have outlasted its timeout.
import { now } from "../../retries.js";
import type { Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import type { Outcome } from "../messages.js";
import type { Lease } from "./leases.js";
import { post } from "./log.js";

const MAX_REMEMBERED = 10_000;
const LOOKUP_LIMIT = 2000;

export class LostAttempts {
  /** The attempts that this worker has stopped, and therefore reports itself. */
  private readonly own = new Set<string>();

  constructor(
    private readonly transport: Transport,
    private readonly wanted: boolean,
  ) {}

  timedOut({ task }: Lease): void {
    if (!this.wanted) return;
    this.own.add(`${task.id}/${task.attempt}`);
    if (this.own.size > MAX_REMEMBERED) this.own.delete(this.own.keys().next().value as string);
  }

  /** Announces the attempt before that of a suspect. It never rejects. */
  async announce(lease: Lease, message: string): Promise<void> {
    const { task, subscription } = lease;
    if (!this.wanted || this.own.has(`${task.id}/${task.attempt - 1}`)) return;
    const type = task.timeout ? await this.recordedType(lease) : "WorkerCrashed";
    const outcome: Outcome = { verdict: "failed", imposed: true, error: { type, message } };
    post({ type: "suspected", attempt: { queue: subscription.queue, task: { ...task, json: undefined }, outcome } });
  }

  /** Asks the server whether the lease or the timeout ended first. The worker's key may lack the right to read that. */
  private async recordedType({ task, subscription }: Lease): Promise<string> {
    const path = this.transport.path(subscription.queue, `/tasks/${task.id}?key=${encodeURIComponent(task.key ?? "")}`);
    const answer = await this.transport
      .request<{ task?: wire.Task }>("GET", path, undefined, { once: true, deadline: now() + LOOKUP_LIMIT })
      .catch(() => undefined);
    const lost = answer?.task?.attempts?.find(({ number }) => number === task.attempt - 1);
    if (lost?.outcome === "OUTCOME_LEASE_EXPIRED") return "WorkerCrashed";
    return lost?.errorType || "AttemptLost";
  }
}
