// The state of each slot, in memory that both threads share, so that it works while the event loop is blocked.
import type { AbortCode } from "../verdicts.js";

/** How many tasks may wait for the handlers of one process. */
export const MAX_PREFETCH = 2000;
/** How many handlers of one process may go on without counting towards its concurrency. */
export const MAX_PARKED = 10_000;
/** How many tasks of one process may be in batches. */
export const MAX_BATCHED = 100_000;

const [WAITING, STARTED, RECALLED] = [0, 1, 2];
const CODES = [undefined, "cancelled", "timeout", "lease_lost", "shutdown"] as const;

export class SlotTable {
  /** Two for each slot: its state, and why its handler should stop. */
  private readonly cells: Uint8Array;

  constructor(readonly memory: SharedArrayBuffer) {
    this.cells = new Uint8Array(memory);
  }

  static for(concurrency: number): SlotTable {
    return new SlotTable(new SharedArrayBuffer(2 * (concurrency + MAX_PREFETCH + MAX_PARKED + MAX_BATCHED)));
  }

  clear(slot: number): void {
    Atomics.store(this.cells, 2 * slot, WAITING);
    Atomics.store(this.cells, 2 * slot + 1, 0);
  }

  /** Of start and recall, only the first succeeds. */
  start(slot: number): boolean {
    return Atomics.compareExchange(this.cells, 2 * slot, WAITING, STARTED) === WAITING;
  }

  recall(slot: number): boolean {
    return Atomics.compareExchange(this.cells, 2 * slot, WAITING, RECALLED) === WAITING;
  }

  started(slot: number): boolean {
    return Atomics.load(this.cells, 2 * slot) === STARTED;
  }

  stop(slot: number, code: AbortCode): void {
    Atomics.store(this.cells, 2 * slot + 1, CODES.indexOf(code));
  }

  stopCode(slot: number): AbortCode | undefined {
    return CODES[Atomics.load(this.cells, 2 * slot + 1)];
  }
}
