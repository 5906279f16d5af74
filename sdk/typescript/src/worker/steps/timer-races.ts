// Races between a step and something that the journal does not have, such as a timer. A replayed step ends at once, and
// would always win. So one that has lost leaves a marker in the journal, and a replay holds it back until it loses again.
// Unlike late-calls.ts, this covers a handler that calls its next step only after the loser has ended.
import { setTimeout as sleep } from "node:timers/promises";
import { about } from "../../steps/errors.js";
import { now } from "../../retries.js";
import * as wire from "../../wire.js";
import { afterMicrotasks, soon } from "../turns.js";
import type { Call } from "./call.js";
import type { Combinator } from "./combinator.js";
import { isAbandoned } from "./journal.js";
import type { Run } from "./run.js";
import { waitersOf } from "./stacks.js";

const MARKER = "lost a race: ";
/** So many characters of a step's name fit into that of its marker. */
const MAX_QUOTED = 48;
/** A step is held back for as long as it took and this much more, up to MAX_HOLD. */
const MARGIN = 1000;
const MAX_HOLD = 60_000;
const POLL = 5;

async function mayStillWin({ promise }: Call): Promise<boolean> {
  const { races } = promise;
  const waiters = await Promise.all(races.flatMap(({ resolvers }) => resolvers.map(waitersOf)));
  return !races.length || waiters.some(({ length }) => length);
}

export class TimerRaces {
  private hasMarkers: boolean | undefined;
  /** For each call, whether the handler has gone on to other steps meanwhile. */
  private readonly unreviewed = new Map<Call, boolean>();
  private warned = false;

  constructor(private readonly run: Run) {}

  /** Returns a promise if the call has to lose a race before it gives its recorded outcome. */
  hold(call: Call): Promise<void> | undefined {
    const { run } = this;
    const marker = this.markerOf(call);
    if (!marker) return undefined;
    const deadline = now() + Math.min(wire.ms(marker.elapsed) + MARGIN, MAX_HOLD, run.job.timeout / 2);
    return run.scheduler.work(call.name, async () => {
      await afterMicrotasks();
      while (!run.over && now() < deadline && (await mayStillWin(call))) await sleep(POLL);
    });
  }

  /** Follows the outcome of a call, before the handler can react to it. */
  settled(call: Call): void {
    if (!call.promise.races.length || call.abandoned || this.run.ending) return;
    const wentOn = this.run.scheduler.turns > call.turnsAtStart + 1 || this.run.calls.size > 1;
    this.unreviewed.set(call, wentOn);
    soon(() => this.review(true));
  }

  /** Looks at the races of the calls that have just ended. It precedes a new step, so that their markers do too. */
  review(final = false): void {
    for (const [call, wentOn] of this.unreviewed) {
      const lost = call.promise.races.some((race) => race.wonByOther);
      // The outcome may still be on its way to a race, through `then`.
      if (!lost && !final) continue;
      this.unreviewed.delete(call);
      if (lost) this.noteLoss(call, wentOn);
      else if (this.markerOf(call))
        this.warn(call, "it has lost a race in an earlier run but not in this one, so both branches may run");
    }
  }

  /** Warns if only something other than a step can be the rival of a wait. */
  suspending(): void {
    const awaited = [...this.run.scheduler.open].filter(({ promise }) => promise.awaited);
    const openRaces = ({ promise }: Call): Combinator[] => promise.races.filter(({ ended }) => !ended);
    // A wait outside of the races may belong to an async function that is the rival.
    if (!awaited.every((call) => openRaces(call).length)) return;
    const call = awaited.find((one) => openRaces(one).some(({ size }) => size === 1));
    if (call) this.warn(call, "it is the only step in a race, and no timer can wake the task that it now suspends");
  }

  /** A step that has won a later race is being polled, and is not worth the time of all those races in each replay. */
  private noteLoss(call: Call, wentOn: boolean): void {
    const { run } = this;
    if (!call.begun) return;
    const won = call.promise.races.some((race) => !race.wonByOther && race.size === 1);
    const marks = !call.isWait && !won && run.recorder.parallel && !run.over;
    if (marks) run.starter.mark(this.markerName(call), "RUN", now() - call.startedAt);
    if (marks && wentOn) run.starter.recordAbandoned();
    // After another outcome, the winner may be an async function with steps, which a replay repeats.
    if (call.turn > call.turnsAtStart && (marks || call.isWait || !won)) return;
    const effect = marks ? "each replay has to wait for that again" : "a replay may take the other branch";
    this.warn(call, `it has lost a race to something that is no step, so ${effect}`);
  }

  private markerOf(call: Call): wire.Step | undefined {
    if (call.begun) return undefined;
    const { journal } = this.run;
    this.hasMarkers ??= journal.entries.keys().some((name) => name.startsWith(MARKER));
    const marker = this.hasMarkers ? journal.step(this.markerName(call)) : undefined;
    return isAbandoned(marker) ? marker : undefined;
  }

  /** The key changes when a redrive discards the step. */
  private markerName({ names }: Call): string {
    return `${MARKER}${Array.from(names.identity).slice(0, MAX_QUOTED).join("")} ${this.run.journal.key(names)}`;
  }

  private warn({ name }: Call, problem: string): void {
    if (this.warned) return;
    this.warned = true;
    this.run.job.warn(about(name, `${problem}; instead of a timer, use steps.sleep or the step's timeout`));
  }
}
