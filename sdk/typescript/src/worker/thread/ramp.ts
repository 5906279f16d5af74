// Decides how many suspects run at once. It does no I/O and reads no clock.
const DOUBLES = 500;
const FORGETS = 10_000;

/** It allows one at first, one more for each that ends, and twice as many each half second. */
export class Ramp {
  private running = 0;
  private allowed = 1;
  private doubledAt = 0;
  private leftAt = -Infinity;

  enter(now: number): boolean {
    if (!this.running && now > this.leftAt + FORGETS) {
      this.allowed = 1;
      this.doubledAt = now;
    }
    if (this.running >= this.allowed) {
      if (now < this.doubledAt + DOUBLES) return false;
      this.allowed *= 2;
      this.doubledAt = now;
    }
    this.running++;
    return true;
  }

  leave(now: number): void {
    this.running--;
    this.allowed++;
    this.leftAt = now;
  }
}
