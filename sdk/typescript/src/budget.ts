// The retry budget of a client, whose rule is in docs/reference/protocol.md. It does no I/O and reads no clock.
import type { ServerError } from "./errors.js";

// Amounts are counted in successes.
const RETRY = 5;
/** It refills in one second. */
const RESERVE = 10 * RETRY;
const TTL = 10_000;
/** After its last refusal. Then retries are free, so that a brief overload holds up nobody until their deadline. */
const OVERLOAD_LASTS = 1000;
const FAILOVER_TRIES = 2;

export class Budget {
  /** When each of the last seconds began, and what is left of its successes. */
  #earned: { since: number; left: number }[] = [];
  #reserve = RESERVE;
  #refilledAt = -Infinity;
  #overloadEnds = -Infinity;

  succeeded(now: number): void {
    const last = this.#earned.at(-1);
    if (last && now < last.since + 1000) {
      last.left++;
      return;
    }
    this.#expire(now);
    this.#earned.push({ since: now, left: 1 });
  }

  /** Notes the error of a call that has made so many tries, and reports whether its retry needs the budget. */
  failed({ reason, retryAfter = 0 }: ServerError, tries: number, now: number): boolean {
    // An overloaded proxy gives no reason.
    if (reason !== "OVERLOADED" && (reason !== "UNAVAILABLE" || tries <= FAILOVER_TRIES)) return false;
    this.#overloadEnds = now + retryAfter + OVERLOAD_LASTS;
    return true;
  }

  /** Reports whether a retry may be made, and pays for it. */
  allows(now: number): boolean {
    return this.withdraw(now) || now >= this.#overloadEnds;
  }

  /** Reports whether a task of a shared request may be sent apart. That costs a retry only during an overload. */
  allowsHedge(now: number): boolean {
    return now >= this.#overloadEnds || this.withdraw(now);
  }

  withdraw(now: number): boolean {
    this.#expire(now);
    const seconds = Math.max(now - this.#refilledAt, 0) / 1000;
    this.#reserve = Math.min(this.#reserve + seconds * RESERVE, RESERVE);
    this.#refilledAt = now;
    if (this.#earned.reduce((sum, { left }) => sum + left, this.#reserve) < RETRY) return false;
    let due = RETRY;
    // These expire, and the reserve does not.
    for (const second of this.#earned) {
      const paid = Math.min(second.left, due);
      second.left -= paid;
      due -= paid;
    }
    this.#reserve -= due;
    return true;
  }

  #expire(now: number): void {
    this.#earned = this.#earned.filter(({ since }) => now < since + TTL);
  }
}
