// Abandons the waits that have lost, so that they consume no message.
import { InvalidInput } from "../../errors.js";
import * as r from "../../rules.js";
import { about } from "../../steps/errors.js";
import type { Call } from "./call.js";
import { invalid } from "./errors.js";
import { isWaiting } from "./journal.js";
import { ignore, StepPromise } from "./promise.js";
import type { Run } from "./run.js";

const MAX_RIVALS = 100;

export class Races {
  private readonly waits = new Map<unknown, Call>();
  /** For each name, the waits that may hold a message which the handler has not seen, and when the last was called. */
  private readonly readers = new Map<string, { calls: Set<Call>; turn: number }>();
  private warned = false;

  constructor(private readonly run: Run) {}

  /** A wait for a message takes the place of those that have lost a race for it. */
  enter(call: Call): void {
    if (call.isWait) this.waits.set(call.promise, call);
    const turn = this.run.scheduler.turns;
    for (const name of call.plan.messages ?? []) {
      const readers = this.readers.get(name) ?? { calls: new Set<Call>(), turn };
      this.review(readers.calls, call, readers.turn < turn);
      this.readers.set(name, { calls: readers.calls.add(call), turn });
    }
  }

  /** Puts back all signals and messages that the handler has not seen. */
  abandonReaders(): void {
    for (const call of this.waits.values()) {
      if ((call.plan.type === "RECEIVE" || call.plan.messages) && !call.seen) this.abandon(call);
    }
  }

  /** Returns the waits for messages that may hold one which the handler has not seen. */
  unseenReaders(): Call[] {
    return [...this.waits.values()].filter(({ plan, seen, abandoned }) => plan.messages && !seen && !abandoned);
  }

  /** Like `abandonReaders`, for messages only. */
  putBackMessages(): void {
    for (const call of this.unseenReaders()) this.abandon(call, "tryFinish has abandoned it");
  }

  first(promises: unknown[]): Promise<{ index: number; value: unknown }> {
    if (!promises.length) throw new InvalidInput("name at least one wait");
    const calls = promises.map((promise) => this.callOf(promise));
    if (this.run.serverHas("wait_addresses")) this.nameRivals(calls);
    const decide = async (): Promise<{ index: number; value: unknown }> => {
      const checked = this.run.require(["parallel_waits"]);
      if (checked) await this.run.scheduler.work("first", () => checked);
      // Some may have ended before this call.
      if (calls.length > 1 && calls.every(({ turn }) => turn === Infinity)) await Promise.race(promises).catch(ignore);
      if (this.run.ending) throw this.run.ending.error;
      const winner = calls.reduce((best, call) => (call.turn < best.turn ? call : best));
      for (const call of calls) if (call !== winner && !call.seen) this.abandon(call);
      return { index: calls.indexOf(winner), value: await winner.promise };
    };
    const result = new StepPromise<{ index: number; value: unknown }>((resolve, reject) => {
      decide().then(resolve, reject);
    }, ignore);
    result.silence();
    return result;
  }

  /** Lets the server refuse what is sent to a loser while no worker runs. */
  private nameRivals(calls: Call[]): void {
    const { journal, starter } = this.run;
    const names = calls.slice(0, MAX_RIVALS + 1).map(({ name }) => name);
    // Otherwise an earlier run has made this call too.
    const isNew = calls.some(({ name, sent }) => sent || !journal.step(name));
    for (const call of calls) {
      if (!call.plan.signals && !call.plan.messages) continue;
      const rivals = new Set([...(call.rivals ?? []), ...names]);
      rivals.delete(call.name);
      if (!rivals.size) continue;
      call.rivals = [...rivals].slice(0, MAX_RIVALS);
      if (call.sent || (isNew && isWaiting(journal.step(call.name)))) starter.repeat(call);
    }
  }

  private callOf(promise: unknown): Call {
    const call = this.waits.get(promise);
    r.expect(
      !!call,
      "the very promise of a sleep, receive, nextMessage or gather (Promise.race takes others)",
      promise,
    );
    if (call.abandoned) throw abandonment(call);
    return call;
  }

  /** Waits that begin together cannot have lost yet, so the check for them ends at the first that is open. */
  private review(earlier: Set<Call>, next: Call, later: boolean): void {
    for (const call of earlier) {
      if (!call.seen && call.promise.lost) this.abandon(call);
      if (call.seen || call.abandoned) earlier.delete(call);
      else if (!later) return;
    }
    const [open] = earlier;
    if (open?.turn === Infinity) this.warnOfRival(open, next);
  }

  /** A loser that HiddenLosers does not recognise looks like a branch that shares the messages. */
  private warnOfRival(open: Call, next: Call): void {
    if (this.warned || this.run.journal.step(next.name)) return;
    this.warned = true;
    const problem = `step ${JSON.stringify(open.name)} still waits for the same messages, and gets the next one`;
    this.run.job.warn(about(next.name, `${problem}; if it has lost a race, use steps.first or a timeout`));
  }

  private abandon(call: Call, why?: string): void {
    const { run } = this;
    if (call.abandoned) return;
    call.abandoned = true;
    call.reject(run.ending?.error ?? abandonment(call, why));
    call.wake();
    run.journal.ahead.delete(call.name);
    run.scheduler.order.drop(call.name);
    run.starter.abandon(call);
  }
}

const abandonment = ({ name }: Call, why = "it has lost to another wait and was abandoned"): Error =>
  invalid(about(name, `${why}, so it cannot be awaited again`));
