// A server whose disks are full refuses large results, steps and checkpoints, and keeps their leases.
import { ServerError } from "../errors.js";
import { retryable } from "../transport.js";

/** The worker sends them again after so many milliseconds, until there is space. */
export const FULL_DISK_PAUSE = 500;

export const diskFull = (answer: unknown): boolean => answer instanceof ServerError && answer.reason === "DISK_FULL";

/** A disk stays full for long, and what waits for it must not hold up the rest of its batch. */
export const retryableSoon = (answer: unknown): boolean => retryable(answer) && !diskFull(answer);

/** After a refused step or checkpoint, the timeout starts anew when the next try should be over. */
export const timeoutRestart = (now: number): number => now + 2 * FULL_DISK_PAUSE;
