// Decides which handlers count towards a desk's concurrency. It does no I/O and reads no clock.
import { MAX_PARKED } from "./board.js";
import type { RunningJob } from "./job.js";

export interface Seat {
  readonly slot: number;
  readonly job: RunningJob;
  /** Its long waits for tasks that this worker may have to run. */
  waits: number;
  hangs: boolean;
}

/** A handler is parked, and does not count, if it hangs, or if it waits for a subtask and all others do too. */
export class Seats {
  readonly all = new Map<number, Seat>();
  private readonly parked = new Set<Seat>();
  private readonly waiting = new Set<Seat>();

  constructor(private readonly changed: (slot: number, parked: boolean) => void) {}

  get counted(): number {
    return this.all.size - this.parked.size;
  }

  leave(seat: Seat): void {
    this.all.delete(seat.slot);
    this.parked.delete(seat);
    this.waiting.delete(seat);
    this.unblock();
  }

  /** Call it after a change of `waits` or `hangs`. */
  review(seat: Seat): void {
    if (this.all.get(seat.slot) !== seat) return;
    this.waiting.delete(seat);
    if (seat.hangs) this.park(seat);
    else if (seat.waits && !this.parked.has(seat)) this.waiting.add(seat);
    else if (!seat.waits && this.parked.delete(seat)) this.changed(seat.slot, false);
    this.unblock();
  }

  private unblock(): void {
    if (this.waiting.size === this.counted) for (const seat of this.waiting) this.park(seat);
  }

  private park(seat: Seat): void {
    if (this.parked.has(seat) || this.parked.size >= MAX_PARKED) return;
    this.waiting.delete(seat);
    this.parked.add(seat);
    this.changed(seat.slot, true);
  }
}
