/** Fake timers may replace it later. */
export const nextTick = process.nextTick.bind(process);

/** Resolves once the promises that need no I/O have settled. */
export async function afterMicrotasks(): Promise<void> {
  await Promise.resolve();
  await new Promise((resolve) => nextTick(resolve));
}

/** Lets callers go on one by one, the lowest position first. Each gets as far as it can before the next. */
export class Turns {
  private readonly waiting: { position: number; resolve: () => void }[] = [];

  take(position: number): Promise<void> {
    return new Promise((resolve) => {
      const at = this.waiting.findLastIndex((other) => other.position <= position) + 1;
      this.waiting.splice(at, 0, { position, resolve });
      if (this.waiting.length === 1) void this.serve();
    });
  }

  private async serve(): Promise<void> {
    while (this.waiting.length) {
      await afterMicrotasks();
      this.waiting.shift()?.resolve();
    }
  }
}
