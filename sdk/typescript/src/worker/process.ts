// How workers and their process end.
const SIGNALS = ["SIGTERM", "SIGINT"] as const;
/** A launcher such as npm passes on a signal that the whole group has got already. */
const ECHO = 3000;

/**
 * Calls `stop` for SIGTERM and SIGINT, until the returned function is called. A signal is meant for the whole process.
 * So unless the program listens for it too, the process has `grace` milliseconds from then on to end by itself.
 */
export function takeSignals(stop: () => void, grace: number, warn: (message: string) => void): () => void {
  let received: NodeJS.Signals | undefined;
  let shared = false;
  let firstAt: number | undefined;
  const listener: Listener = (name) => {
    received = name;
    shared ||= process.listeners(name).some((other) => !(OURS in other));
    if (firstAt === undefined || performance.now() > firstAt + ECHO) stop();
    firstAt ??= performance.now();
  };
  listener[OURS] = true;
  // It goes first, since a listener that was added with `once` is gone when it has been called.
  for (const name of SIGNALS) process.prependListener(name, listener);
  return () => {
    for (const name of SIGNALS) process.off(name, listener);
    const name = received;
    if (!name || shared) return;
    setTimeout(() => {
      if (process.listenerCount(name)) return; // Another worker is still stopping.
      warn(`ending the process, which is still running after ${name}; to decide that yourself, use run({ signal })`);
      process.exit();
    }, grace).unref();
  };
}

const OURS = Symbol.for("switchyard.signalListener");
type Listener = NodeJS.SignalsListener & { [OURS]?: true };

let unstarted = 0;

function remind(): void {
  process.emitWarning("a Worker was made, but never started; call its run()");
}

/** Warns if the program runs out of work before the returned function is called. */
export function expectRun(): () => void {
  if (!unstarted) process.once("beforeExit", remind);
  unstarted++;
  let waiting = true;
  return () => {
    if (!waiting) return;
    unstarted--;
    if (!unstarted) process.off("beforeExit", remind);
    waiting = false;
  };
}
