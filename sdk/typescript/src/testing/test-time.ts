// The time as a test sees it, which fake timers can set.
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { warn } from "../warnings.js";

/** Clocks that differ by fewer milliseconds count as the same. */
const TOLERANCE = 2000;
const FILE_TIME_ERROR = 20;

/** Returns how far the test's clock is ahead of the machine's. No library fakes the time of a file. */
function offset(): number {
  const probe = mkdtempSync(join(tmpdir(), "switchyard-"));
  try {
    return Date.now() - statSync(probe).mtimeMs;
  } finally {
    rmSync(probe, { recursive: true });
  }
}

export class TestTime {
  readonly start = Date.now();
  private readonly firstOffset = offset();
  readonly faked = Math.abs(this.firstOffset) > TOLERANCE;

  /** Returns by how many milliseconds the test has moved its clock forward since the start. */
  jumped(): number {
    const now = Date.now();
    if (now < this.start - TOLERANCE) {
      warn("the test's clock has gone back, but the server's cannot; set the time before startTestServer");
    }
    if (isFrozen()) return now - this.start;
    const jump = offset() - this.firstOffset;
    return jump > TOLERANCE ? Math.ceil(jump) + FILE_TIME_ERROR : 0;
  }
}

function isFrozen(): boolean {
  const before = Date.now();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
  return Date.now() === before;
}
