// Starts steps and waits, after what the server has to know first.
import { seconds } from "../../rules.js";
import { about, Suspended } from "../../steps/errors.js";
import { now } from "../../retries.js";
import type * as wire from "../../wire.js";
import { afterMicrotasks } from "../turns.js";
import type { Call, Store, StoreOptions } from "./call.js";
import { hasFailed, isAbandoned, isFinished, isWaiting } from "./journal.js";
import { ignore } from "./promise.js";
import type { Run } from "./run.js";

const abandonedFields = (type: string, elapsed: number): string =>
  `"type":"STEP_TYPE_${type}","abandoned":true,"elapsed":"${seconds(elapsed)}"`;

export class Starter {
  /** This run has recorded a step. */
  recorded = false;
  /** How many step failures the handler has got. */
  failures = 0;
  private announcedFailures = 0;
  private readonly abandoned: { call: Call; elapsed: number }[] = [];
  private readonly markers: { name: string; fields: string }[] = [];
  /** The records under way that no new step may overtake. */
  private barrier: Promise<unknown> | undefined;
  /** It resolves when the next wait may be recorded. */
  private lastWait = Promise.resolve();
  private turn = ignore;

  constructor(private readonly run: Run) {}

  get abandons(): boolean {
    return this.abandoned.length + this.markers.length > 0;
  }

  /** The server is told of it only if the handler goes on. */
  abandon(call: Call): void {
    if (!isAbandoned(this.run.journal.step(call.name))) this.abandoned.push({ call, elapsed: now() - call.startedAt });
  }

  /** Adds an abandoned entry that belongs to no call, likewise only if the handler goes on. */
  mark(name: string, type: "RUN" | "SLEEP", elapsed: number): void {
    this.markers.push({ name, fields: abandonedFields(type, elapsed) });
  }

  recordAbandoned(): void {
    for (const { name, fields } of this.markers.splice(0)) {
      this.beforeNextStep(name, () => this.run.record({ name, fields }));
    }
    const afterFailure = this.failures > 0;
    for (const { call, elapsed } of this.abandoned.splice(0)) {
      const { name, plan } = call;
      const fields = abandonedFields(plan.type, elapsed);
      this.beforeNextStep(name, async () => {
        await call.begun;
        if (this.run.journal.step(name)) await this.run.record({ name, fields, afterFailure });
      });
    }
  }

  /** Records a wait once more, since it has got rivals after it began. */
  repeat(call: Call): void {
    const { run } = this;
    void run.scheduler.work(call.name, async () => {
      await call.begun;
      if (run.over || call.abandoned || !isWaiting(run.journal.step(call.name))) return;
      await call.plan.begin((fields) => this.store(call, false, fields));
      if (run.scheduler.open.has(call) && !isWaiting(run.journal.step(call.name))) call.wake();
    });
  }

  /** On a server without "parallel_waits", lets the next wait take its turn. */
  nextWait(): void {
    this.turn();
  }

  /** Carries out a step, unless the run ends first. */
  start(call: Call, afterFailure: boolean): Promise<void> {
    if (this.run.journal.ahead.size) this.run.journal.ahead.clear();
    this.run.timerRaces.review();
    if (this.abandons) this.recordAbandoned();
    const store: Store = (fields, options) => this.store(call, afterFailure, fields, options);
    if (call.isWait) return this.startWait(call, store);
    if (call.plan.type === "RUN") this.announceFunction(call.name, afterFailure);
    return this.barrier ? this.barrier.then(() => this.begin(call, store)) : this.begin(call, store);
  }

  /** Waits are recorded in the order of their calls. One whose turn comes after the handler has ended is left out. */
  private async startWait(call: Call, store: Store): Promise<void> {
    const { run } = this;
    const before = Promise.all([this.lastWait, this.barrier, afterMicrotasks()]);
    const { promise, resolve: next } = Promise.withResolvers<void>();
    this.lastWait = promise;
    try {
      await before;
      if (!run.recorder.parallel && !run.over) await this.takeTurn();
      if (run.over) return;
      await this.begin(call, (fields, options) => {
        if (run.recorder.parallel) next();
        return store(fields, options);
      });
    } finally {
      next();
    }
  }

  private takeTurn(): Promise<void> {
    this.run.scheduler.changed();
    return new Promise((resolve) => (this.turn = resolve));
  }

  /** Once a function has begun, no redrive may undo the failure that it deals with, and no release may suspend the task. */
  private announceFunction(name: string, afterFailure: boolean): void {
    const { run } = this;
    const compensates = afterFailure && this.announcedFailures < this.failures;
    const announced = run.recorder.sentSuspendAfter === run.journal.known;
    if (!run.recorder.parallel || !(compensates || announced)) return;
    if (compensates) this.announcedFailures = this.failures;
    this.beforeNextStep(name, () => run.record({ afterFailure }));
  }

  private beforeNextStep(name: string, request: () => Promise<unknown>): void {
    const barrier = Promise.all([this.barrier, this.run.scheduler.work(name, request)]).then(() => {
      if (this.barrier === barrier) this.barrier = undefined;
    });
    this.barrier = barrier;
  }

  private async begin({ name, plan }: Call, store: Store): Promise<void> {
    const { run } = this;
    const { stopping, test } = run.runtime;
    const checked = run.require(plan.needs);
    if (checked) await checked;
    if (run.ending) return;
    run.job.throwIfAborted();
    if (stopping && this.recorded) throw new Suspended(name);
    await plan.begin(store);
    this.recorded = true;
    if (isWaiting(run.journal.step(name)) ? !run.recorder.parallel : test?.restarts) throw new Suspended(name);
  }

  private async store(
    call: Call,
    afterFailure: boolean,
    fields: Parameters<Store>[0],
    { returned, partial }: StoreOptions = {},
  ): Promise<wire.Step> {
    const { journal, recorder } = this.run;
    const { name, names, plan, isWait, rivals } = call;
    const formerName = names.identity === name ? undefined : names.identity;
    call.sent = true;
    const answer = await recorder.record({
      name,
      formerName,
      rivals,
      fields,
      afterFailure,
      short: !!returned,
      waits: isWait && !partial,
    });
    const { order } = answer;
    let { step } = answer;
    if (!step && !returned) throw new Error(about(name, "the server's answer lacks it"));
    const epoch = journal.epochOf(name);
    step ??= {
      name,
      formerName,
      type: "STEP_TYPE_RUN",
      state: "STEP_STATE_COMPLETED",
      value: returned?.value,
      epoch,
      order,
    };
    // A gather stays open until the results of its children have been read.
    const unread = plan.children && isFinished(step) && !hasFailed(step);
    journal.answered({ order, step: unread ? { ...step, state: "STEP_STATE_WAITING", order: undefined } : step });
    return step;
  }
}
