// Runs handlers on the event loop, for the supervisor.
import { setImmediate } from "node:timers";
import type { Client } from "../client.js";
import type { Handler } from "../task.js";
import type { AbortCode } from "../verdicts.js";
import type * as wire from "../wire.js";
import { Board } from "./board.js";
import { COMPLETED, execute } from "./execute.js";
import { RunningJob, type Surroundings } from "./job.js";
import type { Given, Order, Report } from "./messages.js";
import type { Config } from "./options.js";

/** After so many milliseconds of handlers that never wait, timers and I/O get their turn. */
const TURN = 10;

export class Desk implements Surroundings {
  readonly board: Board;
  readonly progressGap = 50;
  private readonly running = new Map<number, RunningJob>();
  private readonly waiting: { slot: number; given: Given }[] = [];
  private resultBytes = 0;
  private scheduled = false;
  private turnEnds = 0;

  constructor(
    readonly client: Client,
    private readonly config: Config,
    private readonly report: (report: Report) => void,
    private readonly starting?: (slot: number) => void,
  ) {
    this.board = Board.for(config.concurrency);
  }

  get busy(): number {
    return this.running.size;
  }

  receive(order: Order): void {
    if (order.type === "stop") this.running.get(order.slot)?.abort(order.code);
    if (order.type !== "tasks") return;
    const tasks = JSON.parse(order.tasks) as Given[];
    order.slots.forEach((slot, i) => this.waiting.push({ slot, given: tasks[i] as Given }));
    this.resultBytes = order.resultBytes;
    this.schedule();
  }

  /** Nobody renews the leases any more. */
  abandon(): void {
    this.waiting.length = 0;
    for (const [slot, job] of this.running) {
      if (!this.board.stopCode(slot)) this.board.stop(slot, "lease_lost");
      job.abort(this.board.stopCode(slot) as AbortCode);
    }
  }

  stopCode(slot: number): AbortCode | undefined {
    return this.board.stopCode(slot);
  }

  progress(slot: number, progress: wire.Progress): void {
    this.report({ slot, progress });
  }

  /** Each handler starts after all microtasks, so one that blocks holds back no outcome of an earlier one. */
  private schedule(): void {
    if (this.scheduled || !this.waiting.length || this.running.size >= this.config.concurrency) return;
    this.scheduled = true;
    if (performance.now() < this.turnEnds) void Promise.resolve().then(this.afterMicrotasks);
    else setImmediate(this.newTurn);
  }

  private readonly afterMicrotasks = (): void => process.nextTick(this.next);

  private readonly newTurn = (): void => {
    this.turnEnds = performance.now() + TURN;
    this.next();
  };

  private readonly next = (): void => {
    const entry = this.waiting.shift();
    if (entry && this.board.start(entry.slot)) void this.run(entry.slot, entry.given);
    else if (entry) this.report({ slot: entry.slot, outcome: { verdict: "released" } });
    this.scheduled = false;
    this.schedule();
  };

  private async run(slot: number, [queue, task]: Given): Promise<void> {
    const { handlers, middleware } = this.config;
    const job = new RunningJob(this, slot, queue, task);
    this.running.set(slot, job);
    this.starting?.(slot);
    const handler = handlers.get(task.kind) as Handler;
    const outcome = await execute({ handler, middleware, job, payload: task, resultBytes: this.resultBytes });
    this.running.delete(slot);
    this.report(outcome === COMPLETED ? slot : { slot, outcome });
    this.schedule();
  }
}
