/** Fake timers may replace it later. */
export const nextTick = process.nextTick.bind(process);

const resolved = Promise.resolve();

/** Calls a function once the promises that need no I/O have settled. */
export function soon(callback: () => void): void {
  void resolved.then(() => nextTick(callback));
}

export const afterMicrotasks = (): Promise<void> => new Promise(soon);
