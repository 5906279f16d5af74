// One call of `job.steps`, from its start until the handler has its outcome.
import { now } from "../../retries.js";
import type * as wire from "../../wire.js";
import type { StepName } from "./names.js";
import { ignore, StepPromise } from "./promise.js";

export interface StoreOptions {
  /** It is set for a function that has succeeded. */
  returned?: { value?: wire.Value };
  /** Further parts of the gather follow. */
  partial?: boolean;
}

/** Stores a step, whose `fields` are JSON without braces. */
export type Store = (fields: string | Promise<string>, options?: StoreOptions) => Promise<wire.Step>;

/** What a call does. */
export interface Plan<T = unknown> {
  type: "RUN" | "SLEEP" | "RECEIVE" | "NEXT_MESSAGE" | "GATHER" | "ADD" | "FINISH";
  /** The features that it needs besides "steps". */
  needs?: string[];
  /** How many it gathers. */
  children?: number;
  /** The names of the signals that it waits for. */
  signals?: string[];
  /** The names of the messages that it waits for. */
  messages?: string[];
  /** Carries out a step that the journal does not have, or has to be tried again. */
  begin(store: Store): Promise<unknown>;
  /** Returns the value of a completed step. */
  read(step: wire.Step, children: wire.Step[]): T | Promise<T>;
}

export class Call<T = unknown> {
  /** That of its entry. */
  readonly name: string;
  readonly promise: StepPromise<T>;
  readonly startedAt = now();
  /** It settles when the call's own record has been answered. */
  begun: Promise<unknown> | undefined;
  /** How many outcomes the handler had got before this one. */
  turn = Infinity;
  abandoned = false;
  /** The other waits of its `first`. */
  rivals: string[] | undefined;
  /** Its own record is on its way, or has arrived. */
  sent = false;
  private settle!: { resolve(value: T): void; reject(error: unknown): void };
  private withheld: { value: T } | undefined;
  private resolved = false;
  private resume = ignore;

  constructor(
    readonly names: StepName,
    readonly plan: Plan<T>,
    /** How many outcomes the handler had got when it made the call. */
    readonly turnsAtStart: number,
    used: (call: Call) => void,
  ) {
    this.name = names.recorded;
    this.promise = new StepPromise(
      (resolve, reject) => (this.settle = { resolve, reject }),
      () => {
        this.release();
        used(this);
      },
    );
  }

  get isWait(): boolean {
    const { type } = this.plan;
    return type !== "RUN" && type !== "ADD" && type !== "FINISH";
  }

  /** It is a function or a record, or a wait that something awaits. */
  get active(): boolean {
    return !this.abandoned && (!this.isWait || this.promise.awaited);
  }

  /** The handler's code has got the value. */
  get seen(): boolean {
    return this.resolved && this.promise.taken;
  }

  /** A message that nothing waits for is withheld, so that it can still go to another wait. */
  resolve(value: T): void {
    this.withheld = { value };
    if (!this.plan.messages || this.promise.awaited) this.release();
  }

  /** Nobody has to handle the error, since the run itself reports what has ended it. */
  reject(error: unknown): void {
    this.withheld = undefined;
    this.promise.silence();
    this.settle.reject(error);
  }

  /** Resolves at the next `wake`. */
  pause(): Promise<void> {
    return new Promise((resolve) => (this.resume = resolve));
  }

  wake(): void {
    this.resume();
  }

  private release(): void {
    if (!this.withheld) return;
    this.resolved = true;
    this.settle.resolve(this.withheld.value);
  }
}
