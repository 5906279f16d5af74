// Starts the tasks that may have crashed a process: a few at a time, or alone. See "Crashes" in docs/reference/protocol.md.
import type { Host, Hosts } from "./host.js";
import type { LeaseManager } from "./lease-manager.js";
import type { Lease } from "./leases.js";
import type { HardLimit } from "./limit.js";
import { log } from "./log.js";
import type { LostAttempts } from "./lost-attempts.js";
import { Ramp } from "./ramp.js";
import type { Reports } from "./reports.js";

/** It bounds both how long a suspect waits to be alone, and how long the others then wait for it. */
const ALONE_WAIT = 30_000;
const MAX_REMEMBERED = 10_000;

export class Suspects {
  readonly waiting = new Set<Lease>();
  private readonly ramp = new Ramp();
  private readonly ramping = new Set<Lease>();
  /** The IDs of tasks that were in a child when it died. The server does not know of that. */
  private readonly remembered = new Set<string>();
  /** The one task that the server wants alone. */
  private turn: { lease: Lease; ends: number; announced?: Promise<void> } | undefined;

  constructor(
    private readonly hosts: Hosts,
    private readonly leaseManager: LeaseManager,
    private readonly reports: Reports,
    private readonly lost: LostAttempts,
    private readonly concurrency: number,
    private readonly resultBytes: number,
    private readonly limit: HardLimit | undefined,
  ) {}

  /** No other task may be fetched or started. */
  get halted(): boolean {
    return !!this.turn && !this.hosts.spare;
  }

  /** Reports whether a task that has arrived is a suspect, and keeps it if so. */
  take(lease: Lease): boolean {
    const { task } = lease;
    const known = this.remembered.size > 0 && this.remembered.has(task.id);
    if (!task.suspect && !known) return false;
    lease.isolated = !!this.hosts.spare && (known || !!task.alone);
    this.waiting.add(lease);
    return true;
  }

  remember(lease: Lease): void {
    const { remembered } = this;
    remembered.add(lease.task.id);
    if (remembered.size > MAX_REMEMBERED) remembered.delete(remembered.keys().next().value as string);
  }

  /** Starts those whose turn it is. */
  admit(now: number): void {
    this.review(now);
    let spares = true;
    for (const lease of this.waiting) {
      if (this.limit && this.limit.free <= 0) return;
      if (lease.task.alone && !this.turn) this.giveTurn(lease, now);
      if ((lease.task.alone || this.halted) && this.turn?.lease !== lease) continue;
      if (lease.isolated && !spares) continue;
      const host = lease.isolated ? this.hosts.spare?.() : this.sharedHost(lease, now);
      if (host && this.turn?.lease === lease) this.turn.ends = now + ALONE_WAIT;
      if (host) void this.start(lease, host);
      else if (lease.isolated) spares = false;
    }
  }

  private review(now: number): void {
    for (const lease of this.waiting) if (lease.reported) this.waiting.delete(lease);
    for (const lease of this.ramping) {
      if (!lease.reported) continue;
      this.ramping.delete(lease);
      this.ramp.leave(now);
    }
    if (!this.turn || this.waiting.has(this.turn.lease)) return;
    const { lease, ends } = this.turn;
    // Until the server has its outcome, the crash of another task could be its death.
    const over = lease.reported ? lease.isolated || !this.reports.unsent : lease.host?.parked.has(lease);
    if (over || now >= ends) this.turn = undefined;
  }

  private giveTurn(lease: Lease, now: number): void {
    this.turn = { lease, ends: now + ALONE_WAIT };
    if (this.halted) this.leaseManager.recallAll(({ task }) => !task.suspect);
    const message = "was never reported on, so it may hang or crash its worker; it runs alone now";
    log("warn", `${String(lease)} ${message}`);
    if (this.remembered.has(lease.task.id)) return; // This worker has reported what it really was.
    this.turn.announced = this.lost.announce(lease, message);
  }

  private sharedHost(lease: Lease, now: number): Host | undefined {
    const host = this.hosts.all.find(
      (host) => host.taking && (this.limit ? host.occupied : host.load) < this.concurrency,
    );
    if (!host) return undefined;
    if (this.turn?.lease === lease)
      return now >= this.turn.ends || !(host.load + this.reports.unsent) ? host : undefined;
    if (!this.ramp.enter(now)) return undefined;
    this.ramping.add(lease);
    return host;
  }

  private async start(lease: Lease, host: Host): Promise<void> {
    this.waiting.delete(lease);
    host.reserved++;
    if (this.turn?.lease === lease) await this.turn.announced; // The task may end this process.
    const begun = lease.began < Infinity || (await this.leaseManager.begin(lease));
    host.reserved--;
    if (begun && !lease.reported && !host.retired) host.give([lease], this.resultBytes);
    else this.leaseManager.settle(lease, { verdict: "released" });
  }
}
