// One run of a handler with steps, and what ends it. See docs/reference/protocol-steps.md.
//
// Invariants:
// - The handler gets an outcome only after the server has recorded it, and in the journal's order.
// - Every function and record runs inside `scheduler.work`, so the run is neither suspended nor reported meanwhile.
// - Once `ending` is set, no step begins, and only an error of a higher rank replaces it.
import { InvalidInput, messageOf } from "../../errors.js";
import { about, Suspended } from "../../steps/errors.js";
import { isValueError } from "../../values/errors.js";
import { Snooze } from "../../verdicts.js";
import * as wire from "../../wire.js";
import type { RunningJob, JobRuntime } from "../job.js";
import { redact } from "../redact.js";
import { Addresses } from "./addresses.js";
import { Call, type Plan } from "./call.js";
import { failureIn, misfit, rank, verdictOf } from "./errors.js";
import { HiddenLosers } from "./hidden-losers.js";
import { type Entry, hasFailed, isAbandoned, isFinished, isRetrying, isWaiting, Journal } from "./journal.js";
import { LateCalls } from "./late-calls.js";
import { LateMarkers } from "./late-markers.js";
import { Names, type StepName } from "./names.js";
import { ignore } from "./promise.js";
import { Races } from "./races.js";
import { Recorder, type StepRecord } from "./recorder.js";
import { Scheduler } from "./scheduler.js";
import { currentStep } from "./scope.js";
import { Starter } from "./starter.js";
import { Suspension } from "./suspension.js";
import { TimerRaces } from "./timer-races.js";
import { Warnings } from "./warnings.js";

/** How long a task pauses whose worker has yet to learn that the server was upgraded. */
const UPGRADE_PAUSE = 2000;

const LEFT_OUT =
  "an earlier run has completed it, but this one has finished without it; if it undid earlier work, check the task";

function rejected(error: unknown): Promise<never> {
  const promise = Promise.reject(error as Error);
  promise.catch(ignore);
  return promise;
}

export class Run {
  readonly journal: Journal;
  readonly names: Names;
  readonly addresses: Addresses;
  readonly lateMarkers: LateMarkers;
  readonly recorder: Recorder;
  readonly scheduler: Scheduler;
  readonly starter: Starter = new Starter(this);
  readonly suspension: Suspension = new Suspension(this);
  readonly races: Races = new Races(this);
  readonly lateCalls: LateCalls = new LateCalls(this);
  readonly timerRaces: TimerRaces = new TimerRaces(this);
  readonly warnings: Warnings = new Warnings(this);
  readonly hiddenLosers: HiddenLosers = new HiddenLosers(this);
  /** Those that have yet to get their outcome. */
  readonly calls = new Map<string, Call>();
  /** What has ended the run. It takes the place of whatever the handler returns or throws. */
  ending: { error: unknown } | undefined;
  private continuation: Promise<void> | undefined;
  private closed = false;

  constructor(
    readonly job: RunningJob,
    private readonly task: wire.Leased,
    readonly runtime: JobRuntime,
  ) {
    this.journal = new Journal(task.id);
    this.names = new Names(this.journal, this.serverHas("renamed_steps"));
    this.addresses = new Addresses(this.journal);
    this.lateMarkers = new LateMarkers(this.journal);
    this.scheduler = new Scheduler(this);
    this.recorder = new Recorder(job, task, !runtime.test, (records) =>
      this.scheduler.idleWithout(records) ? this.journal.known : undefined,
    );
  }

  /** The run or its handler has ended. */
  get over(): boolean {
    return this.closed || !!this.ending;
  }

  get hasJournal(): boolean {
    return !!this.task.journal || this.journal.entries.size > 0;
  }

  /** Whether the server had a feature at the time of the poll. Those that it is asked for build on "parallel_waits". */
  serverHas(feature: string): boolean {
    return !this.task.missingFeatures?.some((name) => name === feature || name === "parallel_waits");
  }

  /** Returns the calls to which a branch of the handler may yet react, the oldest first. */
  openCalls(): Call[] {
    return [...this.calls.values()].filter(({ active }) => active);
  }

  async load(): Promise<void> {
    const journal = await this.recorder.load();
    this.journal.load(journal);
    this.lateMarkers.load();
    this.suspension.linger = wire.ms(journal.linger);
  }

  /** Makes a call of `job.steps`, if the run still takes any. A mistake in it ends the run. */
  admit<T>(name: string, call: () => Promise<T>): Promise<T> {
    if (this.ending) {
      this.suspension.wentOn();
      return rejected(this.ending.error);
    }
    try {
      const outer = currentStep(this)?.name;
      if (outer) throw new InvalidInput(`it is inside step ${JSON.stringify(outer)}, and steps cannot nest`);
      if (this.closed) return rejected(new InvalidInput(about(name, "its handler has ended; await every step")));
      const handler = this.runtime.handlers.get(this.job.kind);
      if (handler?.batch) throw new InvalidInput("a batch handler cannot have steps");
      if (handler?.atMostOnce) {
        throw new InvalidInput("a handler with steps starts again, which atMostOnce forbids");
      }
      return call();
    } catch (error) {
      return rejected(this.fail(name, error));
    }
  }

  step<T>(name: string, plan: (names: StepName) => Plan<T>): Promise<T> {
    return this.admit(name, () => {
      const names = this.names.take(name);
      const call = new Call(names, plan(names), this.scheduler.turns, this.awaited);
      this.checkEntry(call);
      this.addresses.enter(names, call.plan.signals);
      this.lateCalls.enter(call);
      this.calls.set(call.name, call);
      this.races.enter(call);
      this.scheduler.enter(call);
      void this.perform(call);
      return call.promise;
    });
  }

  /** Ends the run, and calls `record` when the running steps have finished, unless one of them fails. */
  continueAsNew(name: string, record: () => Promise<unknown>): Promise<never> {
    this.hiddenLosers.checkEnd();
    const leftOut = this.leftOut();
    if (leftOut) void this.warnings.changed(about(leftOut, LEFT_OUT)); // It is among the work that the record waits for.
    const suspended = this.end(new Suspended(name));
    this.races.abandonReaders();
    const afterOthers = async (action: () => unknown): Promise<void> => {
      await this.scheduler.done();
      if (this.ending?.error === suspended) await this.scheduler.work(name, async () => await action());
    };
    this.continuation = afterOthers(() => this.require(["parallel_waits", "messages"]))
      .then(() => afterOthers(() => this.starter.recordAbandoned()))
      .then(() => afterOthers(record));
    return rejected(suspended);
  }

  async record(record: StepRecord): Promise<void> {
    this.journal.answered(await this.recorder.record(record));
  }

  /** Returns nothing if the server is known to have steps and these features. Otherwise it asks again. */
  require(features: string[] = []): Promise<void> | undefined {
    const missing = this.task.missingFeatures?.filter((name) => name === "steps" || features.includes(name));
    if (!missing?.length) return undefined;
    return this.job.client.connection.transport.serverInfo(undefined, missing).then(() => {
      if (features.length && !this.recorder.parallel) throw new Snooze(UPGRADE_PAUSE);
    });
  }

  /** Ends the run, and returns the error to throw. */
  end(error: unknown): unknown {
    if (!this.ending) this.interrupt();
    if (!this.ending || rank(error) > rank(this.ending.error)) this.ending = { error };
    return this.ending.error;
  }

  /** Like `end`, for an error that a step has met. */
  fail(name: string, error: unknown): unknown {
    return this.end(verdictOf(name, redact(this.job.client, error)));
  }

  /** Like `close`, for a handler that has returned. */
  async complete(): Promise<void> {
    if (!this.ending) {
      // A message that such a wait has consumed then counts as unread.
      for (const call of this.races.unseenReaders()) this.starter.abandon(call);
      this.starter.recordAbandoned();
    }
    const leftOut = this.leftOut();
    await this.close();
    this.hiddenLosers.warnOfUnread();
    if (leftOut) await this.warnings.changed(about(leftOut, LEFT_OUT));
  }

  /** Takes no more steps, lets the running ones finish, and throws what has ended the run. */
  async close(thrown?: unknown): Promise<void> {
    this.closed = true;
    this.suspension.handlerEnded(thrown);
    this.interrupt();
    await this.continuation;
    await this.scheduler.done();
    await this.suspension.close();
    if (this.ending) throw this.ending.error;
  }

  private readonly awaited = (call: Call): void => {
    if (call.plan.messages) this.hiddenLosers.awaited(call);
    this.scheduler.changed();
  };

  /** Returns a step that an earlier run has completed and this one has not called. An open branch may be on its way to it. */
  private leftOut(): string | undefined {
    return this.openCalls().length ? undefined : this.journal.completedBesides(this.scheduler.order.called);
  }

  private interrupt(): void {
    this.scheduler.stop();
    this.lateCalls.stop();
    this.starter.nextWait();
    for (const call of this.calls.values()) call.wake();
  }

  /** A wait that is open when the handler ends never settles. */
  private async perform(call: Call): Promise<void> {
    try {
      const entry = await this.finish(call);
      const held = entry && this.timerRaces.hold(call);
      if (held) await held;
      const turn = entry && !this.over && !call.abandoned && this.scheduler.waitForTurn(call, entry);
      if (turn) await turn;
      if (this.ending) throw this.ending.error;
      if (entry && !call.abandoned && !(this.closed && call.isWait)) {
        const value = await this.outcomeOf(call, entry);
        this.lateCalls.giving(entry.step.order);
        if (call.plan.messages) await this.hiddenLosers.deliver(call, value);
        else call.resolve(value);
      }
    } catch (error) {
      call.reject(error);
    }
    this.timerRaces.settled(call);
    this.hiddenLosers.leave(call);
    this.calls.delete(call.name);
    this.scheduler.leave(call);
  }

  /** Returns the entry of a call once it has completed or failed. */
  private async finish(call: Call): Promise<Entry | undefined> {
    const afterFailure = this.starter.failures > 0;
    for (;;) {
      const entry = this.journal.entries.get(call.name);
      if (entry && isFinished(entry.step)) return entry;
      if (this.over || call.abandoned) return undefined;
      if (this.recorder.parallel && (isWaiting(entry?.step) || isAbandoned(entry?.step))) {
        await this.scheduler.waitForChange(call);
      } else {
        call.begun = this.scheduler.work(call.name, () => this.starter.start(call, afterFailure));
        await call.begun;
      }
    }
  }

  private outcomeOf({ name, names, plan }: Call, { step, children }: Entry): unknown {
    this.journal.ahead.delete(name);
    if (hasFailed(step)) {
      this.starter.failures++;
      this.lateCalls.giving(step.order);
      throw failureIn(step, names.given);
    }
    const refuse = (error: unknown): never => {
      throw this.end(isValueError(error) ? error : misfit(name, messageOf(redact(this.job.client, error))));
    };
    try {
      const value = plan.read(step, children);
      return value instanceof Promise ? value.catch(refuse) : value;
    } catch (error) {
      return refuse(error);
    }
  }

  private checkEntry({ name, plan: { type, children = 0 } }: Call): void {
    const entry = this.journal.entries.get(name);
    if (!entry) return;
    const was = entry.step.type.replace("STEP_TYPE_", "");
    if (was !== type) throw misfit(name, `it is recorded as ${was}, not as ${type}; give it another name`);
    const inParts = isRetrying(entry.step) && entry.children.length < children && this.serverHas("large_gathers");
    if (entry.children.length !== children && !isAbandoned(entry.step) && !inParts) {
      throw misfit(name, `it had ${entry.children.length} children, and now has ${children}`);
    }
  }
}
