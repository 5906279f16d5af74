// Decides which handlers count towards an executor's concurrency. It does no I/O and reads no clock.
import { MAX_PARKED } from "./slot-table.js";
import type { RunningJob } from "./job.js";

export interface SlotState {
  readonly slot: number;
  /** A batch has none of its own. */
  readonly job?: RunningJob;
  /** Its long waits for tasks that this worker may have to run. */
  waits: number;
  hangs: boolean;
}

/** A handler is parked, and does not count, if it hangs, or if it waits for a subtask and all others do too. */
export class Slots {
  readonly all = new Map<number, SlotState>();
  // These two are disjoint subsets of `all`.
  private readonly parked = new Set<SlotState>();
  private readonly waiting = new Set<SlotState>();

  constructor(private readonly changed: (slot: number, parked: boolean) => void) {}

  get counted(): number {
    return this.all.size - this.parked.size;
  }

  leave(state: SlotState): void {
    this.all.delete(state.slot);
    this.parked.delete(state);
    this.waiting.delete(state);
    this.unblock();
  }

  /** Call it after a change of `waits` or `hangs`. */
  review(state: SlotState): void {
    if (this.all.get(state.slot) !== state) return;
    this.waiting.delete(state);
    if (state.hangs) this.park(state);
    else if (state.waits && !this.parked.has(state)) this.waiting.add(state);
    else if (!state.waits && this.parked.delete(state)) this.changed(state.slot, false);
    this.unblock();
  }

  private unblock(): void {
    if (this.waiting.size === this.counted) for (const state of this.waiting) this.park(state);
  }

  private park(state: SlotState): void {
    if (this.parked.has(state) || this.parked.size >= MAX_PARKED) return;
    this.waiting.delete(state);
    this.parked.add(state);
    this.changed(state.slot, true);
  }
}
