// One run of a handler with steps, and what ends it. See docs/reference/protocol-steps.md.
import { InvalidInput, messageOf, ServerError } from "../../errors.js";
import { failureOf } from "../../info.js";
import * as r from "../../rules.js";
import { about, StepFailed, Suspended } from "../../steps/errors.js";
import { NotRetryable, Snooze } from "../../verdicts.js";
import type * as wire from "../../wire.js";
import type { RunningJob, Surroundings } from "../job.js";
import { afterMicrotasks, Turns } from "../turns.js";
import { type Entry, hasFailed, isFinished, Journal } from "./journal.js";
import { Recorder } from "./recorder.js";
import { currentStep } from "./scope.js";

const MAX_NAME = 255;

/** Stores a step. It returns nothing for a function's value that was stored as it is. */
export type Store = (fields: string, fails?: boolean) => Promise<wire.Step | undefined>;

/** What one call of `job.steps` does. */
export interface Plan<T> {
  type: "RUN" | "SLEEP" | "RECEIVE" | "GATHER" | "ADD";
  /** How many it gathers. */
  children?: number;
  /** Carries out a step that the journal does not have, and returns it as it is stored. */
  begin(store: Store): Promise<wire.Step | undefined>;
  /** Returns the value of a completed step. */
  read(step: wire.Step, children: wire.Step[]): T | Promise<T>;
}

export const failureIn = ({ name, error = { type: "", message: "" }, task }: wire.Step): StepFailed =>
  new StepFailed(name, failureOf(error), task);

/** The journal does not fit this code. The attempt fails, since another deploy may mend that. */
const misfit = (name: string, problem: string): Error =>
  Object.assign(new Error(about(name, problem)), { name: "InvalidStep" });

/** Makes the errors permanent that another attempt would meet again. */
function verdictOf(name: unknown, error: unknown): unknown {
  const invalid = (message: string): Error => new NotRetryable(message, { type: "InvalidStep" });
  const reason = error instanceof ServerError ? error.reason : undefined;
  if (reason === "INVALID_STEP") return invalid((error as ServerError).detail); // It names the step.
  if (reason !== "REQUEST_TOO_LARGE" && !(error instanceof InvalidInput)) return error;
  return invalid(about(typeof name === "string" ? name.slice(0, MAX_NAME) : "", messageOf(error)));
}

/** A failure goes before a snooze, and that before a suspension. */
const rank = (error: unknown): number => (error instanceof Suspended ? 0 : error instanceof Snooze ? 1 : 2);

const ignore = (): void => undefined;

export class Run {
  readonly journal: Journal;
  /** What has ended the run. It takes the place of whatever the handler returns or throws. */
  ending: { error: unknown } | undefined;
  private readonly recorder: Recorder;
  private readonly names = new Set<string>();
  private readonly pending = new Set<Promise<unknown>>();
  private readonly turns = new Turns();
  private lastWait: Promise<unknown> = Promise.resolve();
  /** It rises whenever a step's failure is sent, confirmed or thrown. */
  private failures = 0;
  private recorded = false;
  private closed = false;

  constructor(
    readonly job: RunningJob,
    task: wire.Leased,
    readonly surroundings: Surroundings,
  ) {
    this.journal = new Journal(task.id);
    this.recorder = new Recorder(job, task, !surroundings.test);
  }

  async load(): Promise<void> {
    for await (const page of this.recorder.pages()) this.journal.add(page);
  }

  /** Nobody has to handle the promise, since the run itself reports what has ended it. */
  step<T>(name: string, plan: () => Plan<T>): Promise<T> {
    const result = this.perform(name, plan);
    const forget = (): boolean => this.pending.delete(result);
    this.pending.add(result);
    result.then(forget, forget);
    return result;
  }

  /** Ends the run, and returns the error to throw. */
  end(error: unknown): unknown {
    if (!this.ending || rank(error) > rank(this.ending.error)) this.ending = { error };
    return this.ending.error;
  }

  /** Takes no more steps, lets the running ones finish, and throws what has ended the run. */
  async close(): Promise<void> {
    this.closed = true;
    await Promise.allSettled(this.pending);
    if (this.ending) throw this.ending.error;
  }

  private async perform<T>(name: string, makePlan: () => Plan<T>): Promise<T> {
    if (this.ending) throw this.ending.error;
    let plan: Plan<T> | undefined;
    let entry: Entry | undefined;
    try {
      const outer = currentStep(this);
      if (outer) throw new InvalidInput(`it is inside step ${JSON.stringify(outer)}, and steps cannot nest`);
      if (!this.closed) {
        this.admit(name);
        plan = makePlan();
        entry = this.find(name, plan) ?? (await this.begin(name, plan));
      }
    } catch (error) {
      throw this.end(verdictOf(name, error));
    }
    if (!plan || !entry) throw new InvalidInput(about(name, "its handler has ended; await every step"));

    // Steps end in the order of the journal, so a race has the same winner when it is replayed.
    await this.turns.take(entry.position);
    this.journal.ahead.delete(name);
    if (hasFailed(entry.step)) {
      this.failures++;
      throw failureIn(entry.step);
    }
    try {
      return await plan.read(entry.step, entry.children);
    } catch (error) {
      throw this.end(misfit(name, messageOf(error)));
    }
  }

  /** The server checks names too, but only after the function has run. */
  private admit(name: string): void {
    const valid = /^\P{Cc}+$/u.test(r.text(name)) && Buffer.byteLength(name) <= MAX_NAME;
    r.expect(valid, `a name of 1 to ${MAX_NAME} bytes without control characters`, name);
    if (this.surroundings.handlers.get(this.job.kind)?.atMostOnce) {
      throw new InvalidInput("a handler with steps starts again, which atMostOnce forbids");
    }
    if (this.names.has(name)) throw new InvalidInput("the name is used twice; in a loop, put an index into it");
    this.names.add(name);
  }

  /** Returns a step that an earlier run has finished. */
  private find(name: string, { type, children = 0 }: Plan<unknown>): Entry | undefined {
    const entry = this.journal.entries.get(name);
    if (!entry) return undefined;
    const was = entry.step.type.replace("STEP_TYPE_", "");
    if (was !== type) throw misfit(name, `it is recorded as ${was}, not as ${type}; give it another name`);
    if (entry.children.length !== children) {
      throw misfit(name, `it had ${entry.children.length} children, and now has ${children}`);
    }
    return isFinished(entry.step) ? entry : undefined;
  }

  /** Waits take turns. One whose turn comes after the handler has ended is left out. */
  private begin(name: string, plan: Plan<unknown>): Promise<Entry | undefined> {
    const { failures } = this;
    this.journal.ahead.clear();
    if (plan.type === "RUN" || plan.type === "ADD") return this.carryOut(name, plan, failures);
    const wait = this.lastWait.then(async () => {
      await this.turns.take(Infinity);
      if (this.ending) throw this.ending.error;
      return this.closed ? undefined : this.carryOut(name, plan, failures);
    });
    this.lastWait = wait.catch(ignore).then(afterMicrotasks);
    return wait;
  }

  private async carryOut(name: string, plan: Plan<unknown>, failures: number): Promise<Entry> {
    const { stopping, test } = this.surroundings;
    this.job.throwIfAborted();
    if (stopping && this.recorded) throw this.end(new Suspended(name));
    const step = await plan.begin(async (fields, fails = false) => {
      const afterFailure = failures > 0;
      return (await this.recorder.record(name, fields, plan.type === "RUN" && !fails, afterFailure)).step;
    });
    if (!step) throw new Error(about(name, "the server's answer lacks it"));
    this.recorded = true;
    // The results of children come only with the next poll.
    if (!isFinished(step) || (plan.children && !hasFailed(step)) || test?.restarts) throw new Suspended(name);
    return { step, position: Number.MAX_VALUE, children: [] };
  }
}
