// The markers of late calls: their names, their limits, and which of them a replay waits for. It reads no clock.
import { createHash } from "node:crypto";
import * as wire from "../../wire.js";
import { isAbandoned, type Journal } from "./journal.js";

const PATTERN = /^switchyard:late (.+) after (\d+)$/s;
const MAX_MARKERS = 100;
const MAX_ENTRIES = 9000;
/** A name of more bytes is shortened to KEPT characters and a hash. */
const MAX_LABEL = 220;
const KEPT = 48;
const MARGIN = 1000;
const MAX_TIMEOUT = 600_000;

export interface Marker {
  /** The name of the late call, perhaps shortened. */
  label: string;
  /** The highest order that the handler had been given. */
  after: number;
  elapsed: number;
}

function labelOf(name: string): string {
  if (Buffer.byteLength(name) <= MAX_LABEL) return name;
  const hash = createHash("sha256").update(name).digest("hex").slice(0, 16);
  return `${Array.from(name).slice(0, KEPT).join("")}~${hash}`;
}

export const timeoutFor = ({ elapsed }: Marker, timeLeft: number): number =>
  Math.min(elapsed + MARGIN, MAX_TIMEOUT, timeLeft / 2);

export class LateMarkers {
  private readonly labels = new Set<string>();
  /** Those whose calls this run has yet to make, the earliest first. */
  private expected: Marker[] = [];

  constructor(private readonly journal: Journal) {}

  get next(): Marker | undefined {
    return this.expected[0];
  }

  /** No outcome with a higher order may be given. */
  get limit(): number {
    return this.next?.after ?? Infinity;
  }

  /** Takes those of earlier runs. */
  load(): void {
    for (const { step } of this.journal.entries.values()) {
      const match = isAbandoned(step) && PATTERN.exec(step.name);
      if (!match) continue;
      const after = Number(match[2]);
      const label = match[1] as string;
      this.labels.add(label);
      this.expected.push({ label, after, elapsed: wire.ms(step.elapsed) });
    }
    this.expected.sort((a, b) => a.after - b.after);
  }

  has(name: string): boolean {
    return this.labels.size > 0 && this.labels.has(labelOf(name));
  }

  release(name: string): void {
    const label = labelOf(name);
    this.expected = this.expected.filter((marker) => marker.label !== label);
  }

  releaseAll(): void {
    this.expected = [];
  }

  /** Returns the name of a new marker, if the journal has room for it. */
  add(name: string, after: number): string | undefined {
    if (this.labels.size >= MAX_MARKERS || this.journal.size >= MAX_ENTRIES) return undefined;
    const label = labelOf(name);
    this.labels.add(label);
    return `switchyard:late ${label} after ${after}`;
  }
}
