// Decides which outcome the handler gets next. It does no I/O and reads no clock.
import type { Entry, Journal } from "./journal.js";
import type { LateMarkers } from "./late-markers.js";

/** Entries without an order come first. */
const compare = (a: Entry, b: Entry): number => (a.step.order ?? 0) - (b.step.order ?? 0) || a.position - b.position;

export class Order {
  readonly called = new Set<string>();
  private readonly dropped = new Set<string>();
  /** The outcomes that calls wait for. The next is the last. */
  private readonly ready: Entry[] = [];
  /** The order up to which all outcomes were given, dropped or skipped. */
  private passed = 0;

  constructor(
    private readonly journal: Journal,
    private readonly markers: LateMarkers,
  ) {}

  /** A call waits for its turn. */
  get pending(): boolean {
    return !!this.first();
  }

  /** The next outcome belongs to a step that the handler has not called. */
  get missing(): boolean {
    const name = this.due();
    return name !== undefined && !this.called.has(name);
  }

  /** A marker holds back the first outcome that a call waits for, or else the missing one. */
  get held(): boolean {
    const step = this.first()?.step;
    if (step) return (step.order ?? 0) > this.markers.limit;
    return this.missing && this.passed >= this.markers.limit;
  }

  /** The call of this finished step waits for its turn. */
  offer(entry: Entry): void {
    let low = 0;
    let high = this.ready.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compare(this.ready[middle] as Entry, entry) > 0) low = middle + 1;
      else high = middle;
    }
    this.ready.splice(low, 0, entry);
  }

  /** The handler has abandoned the call, so nothing waits for its outcome. */
  drop(name: string): void {
    this.dropped.add(name);
  }

  /** Returns the name of the call whose turn it is, if any. */
  take(): string | undefined {
    const step = this.first()?.step;
    if (!step || this.held) return undefined;
    if (step.name === this.due()) this.passed++;
    if ((step.order ?? 0) > this.passed) return undefined;
    this.ready.pop();
    return step.name;
  }

  /** Gives up on the missing steps before the first that was called. */
  skip(): void {
    while (this.missing && this.passed < this.markers.limit) this.passed++;
  }

  private due(): string | undefined {
    for (; this.passed < this.journal.known; this.passed++) {
      const name = this.journal.finishedAt(this.passed + 1);
      if (name !== undefined && !this.dropped.has(name)) return name;
    }
    return undefined;
  }

  private first(): Entry | undefined {
    while (this.dropped.has(this.ready.at(-1)?.step.name ?? "")) this.ready.pop();
    return this.ready.at(-1);
  }
}
