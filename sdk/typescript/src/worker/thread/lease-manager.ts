// Looks after the tasks that the worker holds: renews their leases, notices cancellations and enforces time limits.
import { ServerError } from "../../errors.js";
import { LEASE_OVER } from "../../reasons.js";
import { seconds } from "../../rules.js";
import { now } from "../../retries.js";
import type { Answer, Transport } from "../../transport.js";
import type { AbortCode } from "../../verdicts.js";
import type * as wire from "../../wire.js";
import type { Outcome } from "../messages.js";
import { partitionOf } from "../requests.js";
import {
  isBlocked,
  isDispensable,
  type Lease,
  nextStep,
  settled,
  type Timing,
  timingOf,
  waitsForCall,
} from "./leases.js";
import { log, logFailure } from "./log.js";
import type { LostAttempts } from "./lost-attempts.js";
import type { Reports } from "./reports.js";

export const TICK = 100;
// A watch cannot take in more leases. So new ones wait a little for each other, and all are regrouped now and then.
const WATCH_GAP = 250;
const WATCH_WAIT = 5000;
/** The server's count of a timeout starts before the task arrives, by up to about this much. */
const HEAD_START = 1000;

const timing = (lease: Lease): Timing => (lease.timing ??= timingOf(lease));

export class LeaseManager {
  /** The leases whose outcomes are not known yet. */
  readonly leased = new Set<Lease>();
  private watchedAt = 0;

  constructor(
    private readonly transport: Transport,
    private readonly reports: Reports,
    private readonly lost: LostAttempts,
    private readonly killAfter: number,
    private readonly maxItems: number,
  ) {}

  /** Only the first outcome of a lease is reported. A recalled or killed handler can still send a second. */
  settle(lease: Lease, outcome: Outcome): void {
    if (lease.reported) return;
    lease.reported = true;
    lease.subscription.outstanding--;
    this.leased.delete(lease);
    const final = settled(lease, outcome);
    if (lease.stop !== "cancelled" && lease.stop !== "lease_lost") {
      logFailure(lease, final);
      if (outcome.verdict === "stopped" && !final.error)
        log("warn", `${String(lease)} was interrupted, and will start again`);
    }
    this.reports.add(lease.subscription.queue, lease.task, final, lease.log?.close());
  }

  stop(lease: Lease, code: AbortCode): void {
    if (lease.stop || lease.reported) return;
    lease.stop = code;
    lease.stoppedAt = now();
    if (code === "timeout") this.lost.timedOut(lease);
    log(code === "cancelled" ? "info" : "warn", `stopping ${String(lease)}: ${code}`);
    if (!lease.host?.started(lease)) this.recall(lease);
    if (this.leased.has(lease)) lease.host?.send({ type: "stop", slot: lease.slot, code });
  }

  /** Gives back the tasks that have not started. */
  recallAll(which: (lease: Lease) => boolean = () => true): void {
    for (const lease of this.leased) if (which(lease) && !lease.host?.started(lease)) this.recall(lease);
  }

  /** A task that is to start again needs a new lease if much of its timeout is spent. */
  recallIfLate(lease: Lease, time: number): void {
    this.step(lease, timing(lease), time);
  }

  /** Tells the server that a suspect starts. After a lost answer nobody knows since when its timeout runs, so there is no retry. */
  async begin(lease: Lease): Promise<boolean> {
    const path = this.transport.path(lease.subscription.queue, "/tasks:extend");
    const body = { extensions: [{ leaseToken: lease.task.leaseToken, begin: true }] };
    const answer = await this.transport
      .request<{ results?: wire.Item[] }>("POST", path, body, { once: true, single: true })
      .catch(() => undefined);
    lease.began = now();
    return !!answer?.results?.[0] && !answer.results[0].error;
  }

  progress(lease: Lease, progress: wire.Progress): void {
    Object.assign(timing(lease), { progress, progressSent: false });
  }

  sweep(time: number): void {
    const renew: Lease[] = [];
    const watch: Lease[] = [];
    const progress: Lease[] = [];
    const mayWatch = time >= this.watchedAt + WATCH_GAP;
    for (const lease of this.leased) {
      if (!lease.timing && time < lease.received + TICK) continue;
      const t = timing(lease);
      this.step(lease, t, time);
      if (lease.reported) continue;
      if (time >= t.renewAt) {
        t.renewAt = time + t.interval;
        t.progressSent = false; // A server forgets progress when it restarts.
        renew.push(lease);
      }
      if (mayWatch && !t.watched && !lease.stop) {
        t.watched = true;
        this.watchedAt = time;
        watch.push(lease);
      }
      if (t.progress && !t.progressSent && !t.progressSending) {
        t.progressSent = true;
        t.progressSending = true;
        progress.push(lease);
      }
    }
    for (const leases of this.requests(renew)) void this.renew(leases);
    for (const leases of this.requests(watch)) void this.watch(leases);
    for (const leases of this.requests(progress)) void this.reportProgress(leases);
  }

  private step(lease: Lease, t: Timing, time: number): void {
    if (isBlocked(lease, time)) lease.host?.blocked?.(lease);
    if (waitsForCall(lease)) lease.stoppedAt = time + TICK; // Its time to stop begins with that of the last one.
    const step = nextStep(lease, t, lease.host?.started(lease) ?? false, time, this.killAfter);
    if (step === "recall") this.recall(lease);
    else if (step === "kill" && isDispensable(lease) && lease.batch?.wanted) {
      lease.stoppedAt = time; // A cancelled task must not end the call that others share.
    } else if (step === "kill") {
      lease.killed = true;
      lease.host?.kill(lease);
    } else if (step) this.stop(lease, step);
  }

  private recall(lease: Lease): void {
    if (lease.host) return lease.host.recall(lease);
    const at = lease.subscription.waiting.indexOf(lease);
    if (at >= 0) lease.subscription.waiting.splice(at, 1);
    this.settle(lease, { verdict: "released" });
  }

  /** Groups leases by queue, after a failure by partition, and by what fits into a request. */
  private requests(leases: Lease[]): Lease[][] {
    const all: Lease[][] = [];
    const open = new Map<string, Lease[]>();
    for (const lease of leases) {
      const key = `${lease.subscription.queue} ${timing(lease).renewalFailed ? partitionOf(lease.task.leaseToken) : ""}`;
      let group = open.get(key);
      if (!group || group.length >= this.maxItems) {
        group = [];
        all.push(group);
        open.set(key, group);
      }
      group.push(lease);
    }
    return all;
  }

  private async renew(leases: Lease[]): Promise<void> {
    const sent = now();
    const limit = Math.min(5000, ...leases.map((lease) => timing(lease).interval));
    const answers = await this.send("extend", leases, sent + limit, (some) => ({
      extensions: some.map(({ task, deferred }) => ({
        leaseToken: task.leaseToken,
        deferTimeout: deferred ? task.timeout : undefined,
      })),
    }));
    leases.forEach((lease, i) => {
      const t = timing(lease);
      const answer = answers[i];
      t.renewalFailed = answer instanceof ServerError;
      if (!(answer instanceof ServerError)) t.expires = Math.max(t.expires, sent + t.leaseTime);
      else if (!this.ended(lease, answer)) t.renewAt = Math.min(t.renewAt, sent + 500);
    });
  }

  private async watch(leases: Lease[]): Promise<void> {
    const body = (some: Lease[]): object => ({
      leaseTokens: some.map(({ task }) => task.leaseToken),
      wait: seconds(WATCH_WAIT),
    });
    const answers = await this.send("watch", leases, now() + WATCH_WAIT + 2000, body, WATCH_WAIT);
    leases.forEach((lease, i) => {
      const answer = answers[i];
      timing(lease).watched = false;
      if (answer instanceof ServerError) this.ended(lease, answer);
    });
  }

  private async reportProgress(leases: Lease[]): Promise<void> {
    await this.send("progress", leases, now() + 2000, (some) => ({
      reports: some.map((lease) => ({ leaseToken: lease.task.leaseToken, progress: timing(lease).progress })),
    }));
    for (const lease of leases) timing(lease).progressSending = false;
  }

  /** Stops the handler if the error says that its lease is over. */
  private ended(lease: Lease, { reason }: ServerError): boolean {
    if (reason === "TASK_CANCELLED" || reason === "QUEUE_NOT_FOUND") this.stop(lease, "cancelled");
    else if (LEASE_OVER.includes(reason)) {
      const late = !lease.filling && now() + HEAD_START >= lease.began + timing(lease).timeout;
      this.stop(lease, late ? "timeout" : "lease_lost");
    }
    return !!lease.stop;
  }

  private send(
    action: string,
    leases: Lease[],
    deadline: number,
    body: (some: Lease[]) => object,
    wait = 0,
  ): Promise<Answer[]> {
    const path = this.transport.path((leases[0] as Lease).subscription.queue, `/tasks:${action}`);
    return this.transport.batch(path, leases, body, { deadline, wait });
  }
}
