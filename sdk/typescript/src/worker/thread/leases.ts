// Decides what a task that the worker holds needs next. It does no I/O and reads no clock.
import type { AbortCode } from "../../verdicts.js";
import * as wire from "../../wire.js";
import type { LogSender } from "../log-sender.js";
import type { Kind, Outcome } from "../messages.js";
import { timedOut } from "../requests.js";
import type { Subscription } from "./subscription.js";
import type { Host } from "./host.js";

export const HEARTBEAT = 15_000;
const MAX_WAIT = 1000;
/** A second after a timeout, the server gives the key to the next task. */
const KEY_GRACE = 600;
/** The tasks of a blocked child must be given back within that second too. */
const BLOCKED_AFTER = 300;
const SHORTEST_RENEWED = 500;

/** Most tasks end before they need this. */
export interface Timing {
  leaseTime: number;
  expires: number;
  interval: number;
  renewAt: number;
  timeout: number;
  renewalFailed?: boolean;
  watched?: boolean;
  progress?: wire.Progress;
  progressSent?: boolean;
  progressSending?: boolean;
}

/** Tasks that share one call of a batch handler, and count as one towards the concurrency. */
export class Batch {
  /** Those on which the executor has yet to report. */
  readonly leases = new Set<Lease>();

  constructor(
    readonly slot: number,
    readonly size: number,
  ) {}

  get killed(): boolean {
    return this.leases.values().every(({ killed }) => killed);
  }

  /** Some task has not been told to stop. */
  get goesOn(): boolean {
    return this.leases.values().some(({ reported, stop }) => !reported && !stop);
  }

  /** Some task still needs the call. */
  get wanted(): boolean {
    for (const lease of this.leases) if (!lease.reported && !isDispensable(lease)) return true;
    return false;
  }
}

/** Its outcome no longer matters, and it does no harm if the call goes on. */
export const isDispensable = ({ stop, task }: Lease): boolean =>
  stop === "cancelled" || (stop === "lease_lost" && !task.key);

export class Lease {
  batch: Batch | undefined;
  /** What it shares with the other leases of a batch that the server has formed. */
  group: object | undefined;
  host: Host | undefined;
  slot = 0;
  timing: Timing | undefined;
  log: LogSender | undefined;
  /** Why its handler was told to stop. The first reason counts. */
  stop: AbortCode | undefined;
  stoppedAt = 0;
  /** Its event loop has got round to the stop. */
  aborted = false;
  /** Its host has been told to kill it. */
  killed = false;
  /** Its outcome is final. Only `LeaseManager.settle` sets it. */
  reported = false;
  /** When its timeout has started. For a suspect, that is once the server knows of its start. */
  began: number;
  /** Its timeout starts with the call of its batch. Each renewal defers that of the server, if it has one. */
  deferred = false;
  /** It needs a child process of its own. */
  isolated = false;

  constructor(
    readonly task: wire.Leased,
    readonly kind: Kind,
    readonly subscription: Subscription,
    readonly received: number,
    readonly serverTime: string,
  ) {
    this.began = task.suspect ? Infinity : received;
  }

  get timeout(): number {
    return wire.ms(this.task.timeout) || this.kind.timeout || Infinity;
  }

  /** Until when it waits for its batch to fill. That is well before `nextStep` recalls it. */
  get fillBy(): number {
    const wait = this.kind.batch?.wait ?? 0;
    return this.received + (this.deferred ? wait : Math.min(wait, longestFill(this.timeout)));
  }

  /** Its timeout is not running yet. */
  get filling(): boolean {
    return this.deferred && !this.batch;
  }

  toString(): string {
    return `${this.task.kind} ${this.task.id}`;
  }
}

/** While a timeout is running, filling takes at most half of the time that its task may wait. */
export const longestFill = (timeout: number): number => timeout / 20;

export function timingOf({ task, timeout, received, serverTime }: Lease): Timing {
  const leaseTime = Date.parse(task.leaseDeadline) - Date.parse(serverTime);
  const interval = Math.min(leaseTime / 3, HEARTBEAT);
  return { leaseTime, expires: received + leaseTime, interval, renewAt: received + interval, timeout };
}

export type Step = "recall" | "timeout" | "lease_lost" | "kill";

function startBy(lease: Lease, t: Timing): number {
  const maxWait = lease.isolated ? Infinity : MAX_WAIT + (lease.kind.batch?.wait ?? 0);
  if (lease.filling) return lease.received + maxWait;
  // The timeout is running already, so little of it may be spent waiting.
  return Math.min(
    lease.began + Math.min(maxWait, t.timeout / 10),
    lease.deferred ? lease.received + maxWait : Infinity,
  );
}

export function nextStep(lease: Lease, t: Timing, started: boolean, now: number, killAfter: number): Step | undefined {
  if (!started) return lease.stop || now >= startBy(lease, t) ? "recall" : undefined;
  if (lease.stop) {
    const urgent = lease.task.key && (lease.stop === "timeout" || lease.stop === "lease_lost");
    const grace = urgent ? Math.min(killAfter, KEY_GRACE) : killAfter;
    return !lease.killed && now >= lease.stoppedAt + grace ? "kill" : undefined;
  }
  if (now >= lease.began + t.timeout) return "timeout";
  // A lease is no longer than its timeout, so the shortest can seem to run out between two renewals.
  const justBegun = lease.deferred && now < lease.began + SHORTEST_RENEWED;
  return now >= t.expires && !justBegun ? "lease_lost" : undefined;
}

/** A task that has timed out keeps its lease while its call goes on for others, or its retry would run beside that. */
export const waitsForCall = ({ stop, deferred, aborted, batch }: Lease): boolean =>
  stop === "timeout" && deferred && aborted && !!batch?.goesOn;

export const isBlocked = (lease: Lease, now: number): boolean =>
  lease.stop === "timeout" && !lease.aborted && now >= lease.stoppedAt + BLOCKED_AFTER;

/** Returns what the server is told, after a handler has ended with this outcome. */
export function settled({ stop, timing, kind }: Lease, outcome: Outcome): Outcome {
  if (stop === "timeout" && timing) return timedOut(timing.timeout, outcome);
  if (outcome.verdict !== "stopped") return outcome;
  if (!kind.atMostOnce) return { verdict: "released" };
  const message = `${stop ?? "its process has ended"}, and atMostOnce forbids another start`;
  return { verdict: "dead", imposed: true, error: { type: "Interrupted", message } };
}
