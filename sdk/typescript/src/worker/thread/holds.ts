// Holds back a queue or a fairness key for a handler that was told to back off.
import { messageOf } from "../../errors.js";
import { now } from "../../retries.js";
import type { Transport } from "../../transport.js";
import type { Hold, Outcome } from "../messages.js";
import { covers, holdBody } from "../requests.js";
import type { LeaseManager } from "./lease-manager.js";
import type { Lease } from "./leases.js";
import { log } from "./log.js";

const CALL_LIMIT = 3000;

export class Holds {
  /** For each hold that the server does not have yet, which tasks it is for. */
  readonly pending = new Set<(lease: Lease) => boolean>();

  constructor(
    private readonly transport: Transport,
    private readonly leaseManager: LeaseManager,
  ) {}

  cover(lease: Lease): boolean {
    return this.pending.size > 0 && this.pending.values().some((affects) => affects(lease));
  }

  /** Places the hold, and then snoozes the task. */
  async place(lease: Lease, hold: Hold, outcome: Outcome): Promise<void> {
    const { queue } = lease.subscription;
    const affects = ({ subscription, task }: Lease): boolean => subscription.queue === queue && covers(hold, task);
    this.pending.add(affects);
    this.leaseManager.leased.delete(lease); // Its slot belongs to another task by now.
    this.leaseManager.recallAll(affects);
    try {
      await this.transport.request("POST", this.transport.path(queue, ":hold"), holdBody(outcome), {
        deadline: now() + CALL_LIMIT,
      });
    } catch (error) {
      log("warn", `${String(lease)} is only snoozed, since queue ${queue} cannot be held: ${messageOf(error)}`);
    }
    this.pending.delete(affects);
    this.leaseManager.settle(lease, outcome);
  }
}
