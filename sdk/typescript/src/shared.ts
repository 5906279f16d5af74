// A request that several adds share. It is answered when all its partitions have answered, and fails if one of them
// does. So while it is slow or being retried, its tasks are also sent apart, and a caller whose task gets through waits
// no longer. IDs make that safe.
import type { Budget } from "./budget.js";
import { hasReason, ServerError } from "./errors.js";
import { explain } from "./history.js";
import { now, sleep } from "./retries.js";
import { type Answer, type Call, MAX_ITEMS, MAX_REQUEST, retryable } from "./transport.js";

const MAX_APART = 16;
const GRACE = 50;
/** A pause passes in steps, so that a blocked event loop is not taken for a slow request. */
const STEPS = 10;

export interface Waiter {
  spec: string;
  /** Its time counts from the call, however long it waits behind others. */
  deadline: number;
  resolve: (answer: Answer) => void;
  reject: (error: unknown) => void;
  /** Those of its tries apart. */
  errors?: ServerError[];
}

type Send = (specs: string[], call?: Call) => Promise<Answer[]>;

export class Shared {
  /** How much of a request's place it takes. A slow one counts by how full it is, so a slow server gets no more. */
  load = 1;
  readonly #waiters: Waiter[];
  readonly #send: Send;
  readonly #budget: Budget;
  readonly #lighter: () => void;
  #unanswered?: Set<Waiter>;
  #apart?: Promise<unknown>;
  #timer?: ReturnType<typeof setTimeout>;
  #over = false;

  /** `lighter` is called when the load has fallen. */
  constructor(waiters: Waiter[], send: Send, budget: Budget, lighter: () => void) {
    this.#waiters = waiters;
    this.#send = send;
    this.#budget = budget;
    this.#lighter = lighter;
  }

  /** Answers all callers, and returns the last answer. The request is slow after `slowAfter`, or never for 0. */
  async run(slowAfter: number): Promise<Answer | undefined> {
    if (slowAfter) this.#hedgeAfter(slowAfter);
    try {
      const answers = await this.#send(this.#waiters.map(({ spec }) => spec));
      // This error is not retried, and may be that of one partition.
      if (slowAfter && hasReason(answers[0], "STORAGE_FAILED")) await this.#sendApart(4 * slowAfter);
      this.#over = true;
      // A task that is on its way may yet be added.
      if (this.#apart && answers.some((answer) => answer instanceof ServerError)) await this.#apart;
      this.#waiters.forEach(({ resolve, errors }, i) => {
        const answer = answers[i] as ServerError;
        resolve(errors && retryable(answer) ? explain(answer, [...errors, answer]) : answer);
      });
      return answers.at(-1);
    } catch (error) {
      this.#over = true;
      for (const { reject } of this.#waiters) reject(error);
      return undefined;
    } finally {
      clearTimeout(this.#timer);
    }
  }

  #hedgeAfter(pause: number, step = 1): void {
    if (this.#over) return;
    this.#timer = setTimeout(() => {
      if (step < STEPS) return this.#hedgeAfter(pause, step + 1);
      this.#updateLoad();
      this.#apart = this.#sendApart(2 * pause).then(() => {
        this.#updateLoad();
        this.#hedgeAfter(2 * pause);
      });
    }, pause / STEPS);
  }

  #updateLoad(): void {
    let load = 0;
    for (const { spec } of this.#unanswered ?? this.#waiters)
      load += Math.max(1 / MAX_ITEMS, spec.length / MAX_REQUEST);
    this.load = Math.min(load, 1);
    this.#lighter();
  }

  /** Tries each unanswered task once. */
  async #sendApart(timeout: number): Promise<void> {
    if (this.#waiters.length === 1) return;
    const unanswered = (this.#unanswered ??= new Set(this.#waiters));
    const next = unanswered.values();
    const sendEach = async (): Promise<void> => {
      let grace: Promise<void> | undefined;
      let succeeded = false;
      for (const waiter of next) {
        if (this.#over || !(succeeded || this.#budget.allowsHedge(now()))) return;
        const [answer] = await this.#send([waiter.spec], { once: true, deadline: now() + timeout });
        if (hasReason(answer, "OVERLOADED") || hasReason(answer, "QUOTA_EXCEEDED")) return;
        succeeded = !(answer instanceof ServerError);
        if (!succeeded) {
          (waiter.errors ??= []).push(answer as ServerError);
          continue;
        }
        // A server that is merely slow answers the request now too, and only that tells whether a task was new.
        await (grace ??= sleep(GRACE));
        unanswered.delete(waiter);
        waiter.resolve(answer as Answer);
      }
    };
    await Promise.allSettled(Array.from({ length: MAX_APART }, sendEach));
  }
}
