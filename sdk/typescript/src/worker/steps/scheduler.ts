// Gives a handler its outcomes one at a time, and suspends it when it is idle. order.ts and idle.ts make the decisions.
import { clearTimeout, setTimeout } from "node:timers";
import { Suspended } from "../../steps/errors.js";
import { soon } from "../turns.js";
import type { Call } from "./call.js";
import { misfit } from "./errors.js";
import { type Action, nextAction, type Situation } from "./idle.js";
import { type Entry, isAbandoned, isWaiting } from "./journal.js";
import { Order } from "./order.js";
import type { Run } from "./run.js";

/** How long an outcome waits for an earlier one whose step has not been called. */
const SKIP_TIMEOUT = 1000;
/** How often a busy handler's waits are looked up. */
const REFRESH = 1000;
/** How long a replay may wait for nothing but abandoned steps. */
const ABANDON_LIMIT = 60_000;

export class Scheduler {
  readonly order: Order;
  /** The waits that have not ended, and the steps between two of their attempts. */
  readonly open = new Set<Call>();
  /** How many outcomes the handler has got. */
  turns = 0;
  /** The number of functions and requests under way. */
  private working = 0;
  private readonly whenDone: (() => void)[] = [];
  /** The call whose turn it is. Its schema may take a while. */
  private current: Call | undefined;
  /** The last call, if no other has been under way beside it. */
  private lone: Call | undefined;
  private scheduled = false;
  private reading = false;
  private lingered = false;
  private skipTimeout = SKIP_TIMEOUT;
  private delayed: { action: Action; timer: NodeJS.Timeout } | undefined;
  private refresh: NodeJS.Timeout | undefined;

  constructor(private readonly run: Run) {
    this.order = new Order(run.journal, run.lateMarkers);
  }

  /** Looks for something to do, once the handler has got as far as it can. */
  readonly changed = (): void => {
    if (this.scheduled || !(this.open.size || this.order.pending)) return;
    this.scheduled = true;
    soon(() => this.act());
  };

  /** Keeps the run from being suspended or reported during an action. An error ends the run. */
  async work(name: string, action: () => Promise<unknown>): Promise<void> {
    this.working++;
    try {
      await action();
    } catch (error) {
      this.run.fail(name, error);
    }
    this.working--;
    if (!this.working) for (const resolve of this.whenDone.splice(0)) resolve();
    this.changed();
  }

  /** Resolves when no work is under way. */
  async done(): Promise<void> {
    while (this.working) await new Promise<void>((resolve) => this.whenDone.push(resolve));
  }

  /** Resolves when the entry of a call may have changed. */
  async waitForChange(call: Call): Promise<void> {
    this.open.add(call);
    this.changed();
    await call.pause();
    this.open.delete(call);
  }

  /** Resolves when the call may give its outcome. No other does until `leave`. */
  waitForTurn(call: Call, entry: Entry): Promise<void> | undefined {
    this.open.delete(call);
    this.order.offer(entry);
    // A lone function needs no pause, since the handler has reacted to all other outcomes while it was recorded.
    if (call.begun && this.lone === call && this.order.take()) return void this.give(call);
    this.changed();
    return call.pause();
  }

  enter(call: Call): void {
    this.order.called.add(call.name);
    this.lone = !call.isWait && this.run.calls.size === 1 ? call : undefined;
    if (call.isWait) this.open.add(call);
    this.progressed();
  }

  leave(call: Call): void {
    this.open.delete(call);
    if (this.current === call) this.current = undefined;
    this.changed();
  }

  /** Whether the handler would be idle without so many records. */
  idleWithout(records: number): boolean {
    if (this.run.over || this.current) return false;
    return nextAction({ ...this.situation(), busy: this.working > records, announced: true }) === "suspend";
  }

  stop(): void {
    this.cancelDelayed();
    clearTimeout(this.refresh);
  }

  private act(): void {
    const { run } = this;
    this.scheduled = false;
    if (run.over || this.current) return;
    const name = this.order.take();
    if (name !== undefined) return this.give(run.calls.get(name) as Call);
    if (!run.recorder.parallel) return run.starter.nextWait();
    if (this.open.size) this.refresh ??= setTimeout(() => this.lookUpWaits(), REFRESH);
    const action = nextAction(this.situation());
    if (action === this.delayed?.action) return;
    this.cancelDelayed();
    this.carryOut(action);
  }

  private give(call: Call): void {
    this.current = call;
    call.turn = this.turns++;
    this.cancelDelayed();
    this.progressed();
    call.wake();
  }

  /** The handler is not idle, so the time for which it has to be starts anew. */
  private progressed(): void {
    this.lingered = false;
    if (this.delayed?.action === "linger") this.cancelDelayed();
    this.changed();
  }

  private situation(): Situation {
    const { journal, starter, suspension } = this.run;
    return {
      behind: journal.behind,
      pending: this.order.pending,
      missing: this.order.missing,
      held: this.order.held,
      busy: this.working > 0,
      awaits: () => (this.awaited(false) ? "open" : this.awaited(true) && "abandoned"),
      abandons: starter.abandons,
      lingers: suspension.linger > 0 && !this.lingered,
      announced: suspension.announced,
    };
  }

  /** Returns the first open call that the handler waits for. */
  private awaited(abandoned: boolean): Call | undefined {
    for (const call of this.open) {
      if (call.promise.awaited && isAbandoned(this.run.journal.step(call.name)) === abandoned) return call;
    }
    return undefined;
  }

  private carryOut(action: Action): void {
    const { run } = this;
    switch (action) {
      case "read":
        return void this.read();
      case "hold":
        return run.lateCalls.hold();
      case "skip":
        return this.delay(action, Math.max(this.skipTimeout, run.suspension.timeToLinger()), () => this.skip());
      case "abandon":
        return run.starter.recordAbandoned();
      case "fail":
        return this.delay(action, ABANDON_LIMIT, () => this.giveUp());
      case "linger":
        return this.delay(action, run.suspension.timeToLinger(), () => (this.lingered = true));
      case "announce":
        return void this.work("", () => run.record({ waits: true }));
      case "suspend":
        return run.suspension.begin((this.awaited(false) as Call).name);
    }
  }

  private skip(): void {
    this.order.skip();
    this.skipTimeout /= 2;
  }

  private giveUp(): void {
    const problem =
      "an earlier run has abandoned it, and this one waits for it; redrive the task from this step, or rename it";
    const call = this.awaited(true);
    if (call) this.run.end(misfit(call.name, problem));
  }

  private delay(action: Action, time: number, effect: () => unknown): void {
    const timer = setTimeout(() => {
      this.delayed = undefined;
      effect();
      this.changed();
    }, time);
    this.delayed = { action, timer };
  }

  private cancelDelayed(): void {
    clearTimeout(this.delayed?.timer);
    this.delayed = undefined;
  }

  private lookUpWaits(): void {
    const { run } = this;
    this.refresh = undefined;
    const call = this.open.values().find(({ isWait, promise }) => !isWait || promise.awaited);
    if (!call) return;
    if (run.runtime.stopping && this.delayed?.action === "linger") run.end(new Suspended(call.name));
    else void this.read();
  }

  /** It is no work, since it does not show that the handler is busy. */
  private async read(): Promise<void> {
    const { run } = this;
    if (this.reading) return;
    this.reading = true;
    try {
      run.job.throwIfAborted();
      const news = await run.recorder.read(run.journal.known);
      run.journal.read(news);
      for (const step of news.steps ?? []) {
        const call = run.calls.get(step.name);
        if (call && this.open.has(call) && !isWaiting(step)) call.wake();
      }
    } catch (error) {
      if (!run.over) run.end(error);
    }
    this.reading = false;
    this.changed();
  }
}
