// Decides what a task that the worker holds needs next. It does no I/O and reads no clock.
import type { AbortCode } from "../../verdicts.js";
import * as wire from "../../wire.js";
import type { Kind, Outcome } from "../messages.js";
import type { Lane } from "./demand.js";
import type { Host } from "./host.js";

export const HEARTBEAT = 15_000;
const MAX_WAIT = 1000;
/** A second after a timeout, the server gives the key to the next task. */
const KEY_GRACE = 600;

/** Most tasks end before they need this. */
export interface Timing {
  leaseTime: number;
  expires: number;
  interval: number;
  renewAt: number;
  timeout: number;
  startBy: number;
  watched?: boolean;
  progress?: wire.Progress;
  progressSent?: boolean;
  progressSending?: boolean;
}

export class Lease {
  host: Host | undefined;
  slot = 0;
  timing: Timing | undefined;
  stop: AbortCode | undefined;
  stoppedAt = 0;
  /** Its host has been told to kill it. */
  killed = false;
  reported = false;

  constructor(
    readonly task: wire.Leased,
    readonly kind: Kind,
    readonly lane: Lane,
    readonly received: number,
    readonly serverTime: string,
  ) {}

  toString(): string {
    return `${this.task.kind} ${this.task.id}`;
  }
}

export function timingOf({ task, kind, received, serverTime }: Lease): Timing {
  const leaseTime = Date.parse(task.leaseDeadline) - Date.parse(serverTime);
  const timeout = wire.ms(task.timeout) || kind.timeout || Infinity;
  const interval = Math.min(leaseTime / 3, HEARTBEAT);
  // A timeout counts from the start of the lease, so little of it may be spent waiting.
  const startBy = received + Math.min(MAX_WAIT, timeout / 10);
  return { leaseTime, expires: received + leaseTime, interval, renewAt: received + interval, timeout, startBy };
}

export type Step = "recall" | "timeout" | "lease_lost" | "kill";

export function nextStep(lease: Lease, t: Timing, started: boolean, now: number, killAfter: number): Step | undefined {
  if (!started) return lease.stop || now >= t.startBy ? "recall" : undefined;
  if (lease.stop) {
    const urgent = lease.task.key && (lease.stop === "timeout" || lease.stop === "lease_lost");
    const grace = urgent ? Math.min(killAfter, KEY_GRACE) : killAfter;
    return !lease.killed && now >= lease.stoppedAt + grace ? "kill" : undefined;
  }
  if (now >= lease.received + t.timeout) return "timeout";
  return now >= t.expires ? "lease_lost" : undefined;
}

/** Returns what the server is told, after a handler has ended with this outcome. */
export function settled({ stop, timing, kind }: Lease, outcome: Outcome): Outcome {
  if (stop === "timeout" && timing) {
    const late = outcome.verdict === "completed" ? ", although the handler went on to return normally" : "";
    const message = `took longer than its timeout of ${timing.timeout / 1000}s${late}`;
    return { verdict: "failed", error: { type: "Timeout", message, stack: outcome.error?.stack } };
  }
  if (outcome.verdict !== "stopped") return outcome;
  if (!kind.atMostOnce) return { verdict: "released" };
  const message = `${stop ?? "its process has ended"}, and atMostOnce forbids another start`;
  return { verdict: "dead", error: { type: "Interrupted", message } };
}
