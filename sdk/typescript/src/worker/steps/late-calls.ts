// A new call is late if another is open and it follows something that the journal does not have, such as a timer. It
// leaves a marker, and a replay holds back the later outcomes until the handler has made that call again.
import { clearTimeout, setTimeout } from "node:timers";
import { about } from "../../steps/errors.js";
import { now } from "../../retries.js";
import { soon } from "../turns.js";
import type { Call } from "./call.js";
import { type Marker, timeoutFor } from "./late-markers.js";
import type { Run } from "./run.js";

const PROBLEM = "an earlier run has called it by now, but this one has not, so both branches of a race may run";

/** What the handler does before the event loop goes on. No outcome comes between its calls, so one marker serves all. */
interface Burst {
  /** The youngest call that was open before it, if it needs a marker. */
  rival: Call | undefined;
}

export class LateCalls {
  /** The highest order that the handler has been given. */
  private given = 0;
  private burst: Burst | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly run: Run) {}

  /** Precedes an outcome, so that the reactions to it are not late. */
  giving(order = 0): void {
    this.given = Math.max(this.given, order);
    this.beginBurst(undefined);
  }

  /** Precedes the start of a call. */
  enter({ name, names: { identity } }: Call): void {
    const { journal, lateMarkers, recorder, starter } = this.run;
    if (!recorder.parallel) return;
    const burst = this.burst ?? this.beginBurst(this.run.openCalls().at(-1));
    if (lateMarkers.has(identity)) {
      this.release(identity);
      burst.rival = undefined;
    }
    if (!burst.rival || journal.step(name)) return;
    const marker = lateMarkers.add(identity, this.given);
    if (marker) starter.mark(marker, "SLEEP", now() - burst.rival.startedAt);
    burst.rival = undefined;
  }

  /** The next marker holds back an outcome. */
  hold(): void {
    const marker = this.run.lateMarkers.next as Marker;
    this.timer ??= setTimeout(() => this.giveUp(marker), timeoutFor(marker, this.run.suspension.timeLeft()));
  }

  stop(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private beginBurst(rival: Call | undefined): Burst {
    const burst = { rival };
    this.burst = burst;
    soon(() => {
      if (this.burst === burst) this.burst = undefined;
    });
    return burst;
  }

  private release(name: string): void {
    const { lateMarkers } = this.run;
    const { next } = lateMarkers;
    lateMarkers.release(name);
    if (lateMarkers.next !== next) this.stop();
  }

  private giveUp({ label }: Marker): void {
    this.run.job.warn(about(label, PROBLEM));
    this.run.lateMarkers.releaseAll();
    this.run.scheduler.changed();
  }
}
