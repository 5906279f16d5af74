import { SwitchyardError } from "./errors.js";

/** Runs around an action. It can see or replace the action's error, but not swallow it or leave the action out. */
export type Middleware<T> = (subject: T, next: () => Promise<void>) => unknown;

/** The first middleware is the outermost. */
export async function around<T, R>(chain: readonly Middleware<T>[], subject: T, action: () => Promise<R>): Promise<R> {
  const [first, ...rest] = chain;
  if (!first) return action();
  let inner: Promise<R> | undefined;
  const next = (): Promise<void> => {
    const done = (inner ??= around(rest, subject, action)).then(() => undefined);
    done.catch(() => undefined); // The middleware may not await it.
    return done;
  };
  try {
    await first(subject, next);
  } catch (error) {
    await inner?.catch(() => undefined); // Nothing goes on after its failure has been reported.
    throw error;
  }
  if (!inner) throw new SwitchyardError("a middleware has returned without calling next()");
  return inner;
}
