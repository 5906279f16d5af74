// When a call is tried again.
import type { Budget } from "./budget.js";
import type { ServerError } from "./errors.js";

/** The least time that skipping a retry leaves for the next one. */
const LAST_TRY = 500;

export const now = (): number => performance.now();
export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
export const backoff = (failures: number): number => Math.min(20 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);

/** The pauses of one call. It skips the retries that its budget cannot pay for, except the last. */
export class Retries {
  readonly #budget: Budget | undefined;
  readonly #deadline: number;
  readonly #signal: AbortSignal | undefined;
  #tries = 0;
  #pauses = 0;

  constructor(budget: Budget | undefined, deadline: number, signal?: AbortSignal) {
    this.#budget = budget;
    this.#deadline = deadline;
    this.#signal = signal;
  }

  /** Waits for the retry of a try that has failed with `errors`, or reports that no time is left for one. */
  async wait(errors: ServerError[]): Promise<boolean> {
    this.#tries++;
    const paced = errors.filter((error) => this.#budget?.failed(error, this.#tries, now())).length > 0;
    let pause = this.#pause(errors);
    if (pause && now() + pause >= this.#deadline) return false;
    do {
      this.#pauses++;
      if (pause) await sleep(pause);
      if (!paced || this.#signal?.aborted || this.#budget?.allows(now())) break;
      pause = this.#pause(errors);
    } while (now() + pause + LAST_TRY < this.#deadline);
    return true;
  }

  /**
   * There is always a second try, at once: the first may have met a connection that the server had closed, or have run
   * out of time while the event loop was blocked.
   */
  #pause(errors: ServerError[]): number {
    const usual = this.#pauses && backoff(this.#pauses);
    // A server that asks for no pause must not make the loop above spin.
    const least = this.#pauses ? 1 : 0;
    return errors.reduce((longest, { retryAfter }) => Math.max(longest, retryAfter ?? usual), least);
  }
}
