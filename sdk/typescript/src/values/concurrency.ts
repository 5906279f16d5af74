// Limits and orders the work of codecs.
import { clearTimeout, setTimeout } from "node:timers";
import * as r from "../rules.js";
import { ValueUnavailable } from "./errors.js";

const MAX_AT_ONCE = 16;

/** Spares a store a thousand requests at once. After an error, no further action begins. */
export async function forEachLimited<T>(items: readonly T[], action: (item: T) => Promise<void>): Promise<void> {
  if (items.length === 1) return action(items[0] as T);
  const left = items.toReversed();
  const work = async (): Promise<void> => {
    try {
      while (left.length) await action(left.pop() as T);
    } finally {
      left.length = 0;
    }
  };
  await Promise.all(Array.from({ length: Math.min(items.length, MAX_AT_ONCE) }, work));
}

/** Keeps a small value from overtaking a large one that is still on its way to a store. */
export class Sequencer {
  readonly #last = new Map<string, Promise<unknown>>();

  /** Settles like `work`, but after all earlier work with one of these keys. */
  inOrder<T>(keys: string[], work: Promise<T>): Promise<T> {
    if (!keys.length) return work;
    const earlier = keys.flatMap((key) => this.#last.get(key) ?? []);
    const result: Promise<T> = Promise.allSettled([work, ...earlier]).then(() => {
      for (const key of keys) if (this.#last.get(key) === result) this.#last.delete(key);
      return work;
    });
    for (const key of keys) this.#last.set(key, result);
    return result;
  }
}

interface Round {
  start: Promise<void>;
  started: boolean;
  results: Promise<unknown>[];
}

/**
 * Keeps adds with one key out of parallel requests, in which they could change places. Those that arrive while a round
 * is unanswered form the next round. They start together, and so share a request.
 */
export class Rounds {
  readonly #last = new Map<string, Round>();

  join<T>(key: string, send: () => Promise<T>): Promise<T> {
    const last = this.#last.get(key);
    const round = last && !last.started ? last : this.#after(key, last);
    const result = round.start.then(send);
    round.results.push(result);
    return result;
  }

  #after(key: string, previous: Round | undefined): Round {
    const forget = (): void => {
      if (this.#last.get(key) === round) this.#last.delete(key);
    };
    const start = Promise.allSettled(previous?.results ?? []).then(() => {
      round.started = true;
      void Promise.allSettled(round.results).then(forget);
    });
    const round: Round = { start, started: false, results: [] };
    this.#last.set(key, round);
    return round;
  }
}

/** If the answer is late, it aborts `call`. */
export function within<T>(timeout: number, answer: T, call?: AbortController): Promise<Awaited<T>> {
  return new Promise((resolve, reject) => {
    const expire = (): void => {
      const error = new ValueUnavailable(`the store has not answered within ${Math.round(timeout) / 1000}s`);
      reject(error);
      call?.abort(error);
    };
    const timer = setTimeout(expire, Math.min(timeout, r.MAX_TIMER));
    Promise.resolve(answer)
      .finally(() => clearTimeout(timer))
      .then(resolve, reject);
  });
}
