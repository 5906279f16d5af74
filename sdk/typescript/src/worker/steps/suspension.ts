// Suspends an idle handler, and takes that back if one of its branches turns out to have been busy outside of its steps.
import { messageOf } from "../../errors.js";
import { about, Suspended } from "../../steps/errors.js";
import { now } from "../../retries.js";
import { afterMicrotasks } from "../turns.js";
import type { Run } from "./run.js";

const MIN_LINGER = 1000;
const MAX_LINGER = 60_000;

export class Suspension {
  /** How long the handler must be idle before it is suspended. */
  linger = 0;
  private readonly startedAt = now();
  private error: Suspended | undefined;
  /** The handler has reacted to the suspension, so what it does from now on has another cause. */
  private reacted = false;
  private resumed: Promise<void> | undefined;

  constructor(private readonly run: Run) {}

  /** A release would suspend the task. */
  get announced(): boolean {
    return this.run.recorder.suspendAfter === this.run.journal.known;
  }

  timeLeft(): number {
    return Math.max(this.startedAt + this.run.job.timeout - now(), 0);
  }

  timeToLinger(): number {
    return Math.min(this.linger, this.timeLeft() / 2);
  }

  begin(step: string): void {
    this.run.timerRaces.suspending();
    this.error = new Suspended(step);
    this.run.end(this.error);
    void afterMicrotasks().then(() => (this.reacted = true));
  }

  /** The handler has called a step, or has ended, after the end of its run. */
  wentOn(): void {
    if (this.error && this.reacted) this.resumed ??= this.resume(this.error.step);
  }

  /** Follows the end of the handler, which has returned or has `thrown`. */
  handlerEnded(thrown: unknown): void {
    const passedOn = thrown === this.error || (thrown instanceof Error && thrown.cause === this.error);
    if (!passedOn) this.wentOn();
  }

  /** Makes sure that a release suspends only a task that is idle. */
  async close(): Promise<void> {
    if (this.announced && !this.error) await this.run.record({});
    await this.resumed;
  }

  private async resume(step: string): Promise<void> {
    const { job, recorder, starter } = this.run;
    const problem = about(step, "the task was suspended while its handler was busy; put slow work into steps");
    if (this.linger && !starter.recorded) return job.warn(problem);
    try {
      await recorder.resume(Math.min(2 * (now() - this.startedAt) + MIN_LINGER, MAX_LINGER));
    } catch (error) {
      job.warn(`${problem}; it could not be resumed: ${messageOf(error)}`);
    }
  }
}
