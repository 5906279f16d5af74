// Counts the slots of a worker with enforceConcurrency, across all its processes. It does no I/O and reads no clock.
import type { Hosts } from "./host.js";

export class HardLimit {
  /** All slots have handlers that hang, or that have waited for subtasks for a while. */
  stuck = false;
  private blockedSince: number | undefined;

  constructor(
    private readonly hosts: Hosts,
    private readonly slots: number,
    private readonly grace: number,
  ) {}

  /** Children that run a suspect, or are being replaced, use slots too. */
  get free(): number {
    return this.hosts.all.reduce((free, host) => free - host.occupied, this.slots);
  }

  update(now: number): void {
    const { all } = this.hosts;
    if (all.reduce((count, host) => count + host.parked.size, 0) < this.slots) {
      this.blockedSince = undefined;
      this.stuck = false;
      return;
    }
    this.blockedSince ??= now;
    // A handler that hangs has had its grace period already.
    const allHang = all.every((host) => host.parked.values().every((lease) => lease.killed));
    this.stuck = allHang || now >= this.blockedSince + this.grace;
  }
}
