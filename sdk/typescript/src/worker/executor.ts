// Runs handlers on the event loop, for the supervisor.
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import type { Client } from "../client.js";
import type { Caller } from "../connection.js";
import type { Handler } from "../task.js";
import type { AbortCode } from "../verdicts.js";
import type * as wire from "../wire.js";
import { BatchCall } from "./batch-call.js";
import { SlotTable } from "./slot-table.js";
import { capturingConsole } from "./console.js";
import { Origin } from "./context.js";
import { type Call, COMPLETED, execute } from "./execute.js";
import { RunningJob, type JobRuntime } from "./job.js";
import { writeLog } from "./logger.js";
import type { Given, Hold, Order, Outcome, Report } from "./messages.js";
import type { Config } from "./options.js";
import { covers } from "./requests.js";
import { type SlotState, Slots } from "./slots.js";
import { partsOfCrash } from "./texts.js";
import { nextTick } from "./turns.js";

/** After so many milliseconds of handlers that never wait, timers and I/O get their turn. */
const TURN = 10;
/** A shorter wait for a task parks no handler. */
const LONG_WAIT = 100;
/** How long a dying process gives its thread to report why. */
const CRASH_REPORT_TIMEOUT = 500;

interface Assigned {
  slot: number;
  given: Given;
}

interface AssignedBatch {
  slot: number;
  members: Assigned[];
}

/** A running task of a batch. */
interface Member {
  job: RunningJob;
  state: SlotState;
  /** The slots of the batch's tasks that have neither ended nor been given up. Without any, the batch hangs. */
  live: Set<number>;
}

export class Executor implements JobRuntime {
  readonly slotTable: SlotTable;
  readonly progressGap = 50;
  readonly handlers: Map<string, Handler>;
  readonly taskLogs: Config["taskLogs"];
  readonly defaultTimeout: number;
  stopping = false;
  private readonly origin = new Origin();
  private readonly slots = new Slots((slot, parked) => {
    this.report({ slot, parked });
    this.schedule();
  });
  /** The last suspect that has run alone in its last attempt. */
  private lastSuspect: SlotState | undefined;
  private readonly waiting: (Assigned | AssignedBatch)[] = [];
  /** By slot. `slots` has only their batches. */
  private readonly members = new Map<number, Member>();
  private resultBytes = 0;
  private scheduled = false;
  private turnEnds = 0;

  constructor(
    readonly client: Client,
    private readonly config: Config,
    private readonly report: (report: Report) => void,
    private readonly starting?: (slot: number) => void,
  ) {
    this.handlers = config.handlers;
    this.taskLogs = config.taskLogs ?? (config.captureConsole || undefined);
    this.defaultTimeout = config.defaultTimeout;
    this.slotTable = SlotTable.for(config.concurrency);
  }

  get busy(): number {
    return this.slots.all.size;
  }

  receive(order: Order): void {
    if (order.type === "stop") this.stop(order.slot, order.code);
    if (order.type === "park") this.park(order.slot);
    if (order.type === "stopping") this.stopping = true;
    if (order.type !== "tasks") return;
    const tasks = JSON.parse(order.tasks) as Given[];
    const members = order.slots.map((slot, i) => ({ slot, given: tasks[i] as Given }));
    if (order.batch) this.waiting.push({ slot: order.batch, members });
    else for (const member of members) this.waiting.push(member);
    this.resultBytes = order.resultBytes;
    this.schedule();
  }

  /** Nobody renews the leases any more. */
  abandon(): void {
    this.waiting.length = 0;
    for (const [slot, { job }] of [...this.slots.all, ...this.members]) {
      if (!job) continue;
      if (!this.slotTable.stopCode(slot)) this.slotTable.stop(slot, "lease_lost");
      job.abort(this.slotTable.stopCode(slot) as AbortCode);
    }
  }

  /** Gives a task the exception with which it ends the process. With attempts left, it must stay a suspect instead. */
  readonly uncaught = (error: unknown): void => {
    const { lastSuspect, slots } = this;
    if (process.listenerCount("uncaughtException") || process.hasUncaughtExceptionCaptureCallback()) return;
    if (!lastSuspect || slots.all.get(lastSuspect.slot) !== lastSuspect || slots.counted > 1) return;
    const parts = partsOfCrash(this.client, error);
    const message = `it ran alone, and its worker has ended after an uncaught ${parts.type}: ${parts.message}`;
    this.report({
      slot: lastSuspect.slot,
      outcome: { verdict: "failed", fatal: true, error: { ...parts, type: "WorkerCrashed", message } },
    });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, CRASH_REPORT_TIMEOUT);
  };

  saved(slot: number, checkpoint: wire.Value): void {
    this.report({ slot, checkpoint });
  }

  diskFull(slot: number): void {
    this.report({ slot, diskFull: true });
  }

  renumbered(slot: number, attempt: number): void {
    if (this.lastSuspect?.slot === slot) this.lastSuspect = undefined;
    this.report({ slot, attempt });
  }

  log(slot: number, line: wire.LogLine): void {
    this.report({ slot, line });
  }

  warn(message: string): void {
    writeLog(this.config.logger, "warn", message);
  }

  stopCode(slot: number): AbortCode | undefined {
    return this.slotTable.stopCode(slot);
  }

  progress(slot: number, progress: wire.Progress): void {
    this.report({ slot, progress });
  }

  /** Each handler starts after all microtasks, so one that blocks holds back no outcome of an earlier one. */
  private schedule(): void {
    if (this.scheduled || !this.waiting.length || this.slots.counted >= this.config.concurrency) return;
    this.scheduled = true;
    if (performance.now() < this.turnEnds) void Promise.resolve().then(this.afterMicrotasks);
    else setImmediate(this.newTurn);
  }

  private readonly afterMicrotasks = (): void => nextTick(this.next);

  private readonly newTurn = (): void => {
    this.turnEnds = performance.now() + TURN;
    this.next();
  };

  private readonly next = (): void => {
    const entry = this.waiting.shift();
    if (entry && "members" in entry) this.runBatch(entry);
    else if (entry && this.claim(entry.slot)) void this.run(entry.slot, entry.given);
    this.scheduled = false;
    this.schedule();
  };

  private stop(slot: number, code: AbortCode): void {
    const job = (this.slots.all.get(slot) ?? this.members.get(slot))?.job;
    if (!job) return;
    this.report({ slot, aborted: true });
    job.abort(code);
  }

  private park(slot: number): void {
    const member = this.members.get(slot);
    member?.live.delete(slot);
    const state = member?.state ?? this.slots.all.get(slot);
    if (!state || member?.live.size) return;
    state.hangs = true;
    this.slots.review(state);
  }

  /** Marks a task as started, or gives up its slot if the supervisor has recalled it first. */
  private claim(slot: number): boolean {
    const started = this.slotTable.start(slot);
    if (started) this.starting?.(slot);
    else this.report({ slot, outcome: { verdict: "released" } });
    return started;
  }

  private async run(slot: number, [queue, task]: Given): Promise<void> {
    const job = new RunningJob(this, slot, queue, task);
    const state: SlotState = { slot, job, waits: 0, hangs: false };
    this.slots.all.set(slot, state);
    if (task.alone && task.attempt === task.maxAttempts) this.lastSuspect = state;
    const outcome = await this.execute(state, job, task);
    this.slots.leave(state);
    this.finish(slot, queue, outcome);
  }

  /** The batch leaves its slot before its last task is reported, after which the supervisor has forgotten it. */
  private runBatch(assigned: AssignedBatch): void {
    const started = assigned.members
      .filter(({ slot }) => this.claim(slot))
      .map(({ slot, given: [queue, task] }) => ({ slot, task, job: new RunningJob(this, slot, queue, task) }));
    if (!started[0]) return;
    const state: SlotState = { slot: assigned.slot, waits: 0, hangs: false };
    this.slots.all.set(state.slot, state);
    const handler = this.handlers.get(started[0].task.kind) as Handler;
    const jobs = started.map(({ job }) => job);
    const batch = this.origin.run(this.callerOf(state), () => new BatchCall(handler, jobs));
    const live = new Set(started.map(({ slot }) => slot));
    let left = started.length;
    for (const { slot, task, job } of started) {
      this.members.set(slot, { job, state, live });
      void this.execute(state, job, task, batch).then((outcome) => {
        left--;
        if (left)
          this.park(slot); // Only tasks that hang may be left.
        else this.slots.leave(state);
        this.members.delete(slot);
        this.finish(slot, job.queue, outcome);
      });
    }
  }

  private execute(state: SlotState, job: RunningJob, task: wire.Leased, batch?: BatchCall): Promise<Outcome> {
    const { handlers, middleware, captureConsole } = this.config;
    const handler = handlers.get(task.kind) as Handler;
    const call: Call = { handler, middleware, job, payload: task, resultBytes: this.resultBytes, batch };
    return this.origin.run(this.callerOf(state), () =>
      captureConsole ? capturingConsole(job.log, this.client.encodesTexts, () => execute(call)) : execute(call),
    );
  }

  private callerOf(state: SlotState): Caller {
    return { waits: (wait, { queue }) => this.watch(state, queue, wait()) };
  }

  private finish(slot: number, queue: string, outcome: Outcome): void {
    this.report(outcome === COMPLETED ? slot : { slot, outcome });
    if (outcome.hold) this.holdBack(queue, outcome.hold);
    this.schedule();
  }

  private watch<T>(state: SlotState, queue: string, wait: Promise<T>): Promise<T> {
    if (!this.config.queues.some(([name]) => name === queue)) return wait;
    let long = false;
    const count = (change: number): void => {
      long = true;
      state.waits += change;
      this.slots.review(state);
    };
    const timer = setTimeout(count, LONG_WAIT, 1);
    const end = (): void => (long ? count(-1) : clearTimeout(timer));
    wait.then(end, end);
    return wait;
  }

  /** These tasks would start before the supervisor could recall them. */
  private holdBack(queue: string, hold: Hold): void {
    for (const { slot, given } of this.waiting.flatMap((entry) => ("members" in entry ? entry.members : entry)))
      if (given[0] === queue && covers(hold, given[1])) this.slotTable.recall(slot);
  }
}
