// The supervisor's side of an executor.
import type { MessagePort } from "node:worker_threads";
import { now } from "../../retries.js";
import type * as wire from "../../wire.js";
import { MAX_BATCHED, type SlotTable } from "../slot-table.js";
import { timeoutRestart } from "../disk-full.js";
import type { Order, Outcome, Report } from "../messages.js";
import { Batch, type Lease } from "./leases.js";
import { log } from "./log.js";
import type { Subscription } from "./subscription.js";

const COMPLETED: Outcome = { verdict: "completed" };

/** What hosts tell the supervisor. */
export interface Events {
  ended(lease: Lease, outcome: Outcome): void;
  progress(lease: Lease, progress: wire.Progress): void;
  logged(lease: Lease, line: wire.LogLine): void;
  /** The task may have ended its process, so it runs alone from now on; with `again`, under the same lease. */
  suspected(lease: Lease, again: boolean): void;
  /** There may be room for more tasks. */
  changed(): void;
  fail(problem: string): void;
}

/** Where handlers run. */
export interface Hosts {
  readonly all: readonly Host[];
  /** Returns an idle child for one task alone. If there is none, it may start one. */
  spare?(): Host | undefined;
  close(): Promise<void>;
}

export abstract class Host {
  /** Whether it takes more tasks. */
  abstract readonly taking: boolean;
  /** By slot. A lease stays here until the executor has reported on it, even if the server was told earlier. */
  readonly leases = new Map<number, Lease>();
  /** Those whose handlers hang or wait for subtasks. Without a hard limit, they leave their room to others. */
  readonly parked = new Set<Lease | Batch>();
  /** The number of suspects that are about to come. */
  reserved = 0;
  /** It will run no more tasks. */
  retired = false;
  private readonly free: number[] = [];
  /** By their slots, which are negative and never used again. Each has at least one lease. */
  private readonly batches = new Map<number, Batch>();
  private lastBatchSlot = 0;
  /** The number of leases in `batches`. */
  private batched = 0;

  constructor(protected readonly events: Events) {}

  get load(): number {
    return this.occupied - this.parked.size;
  }

  /** The load under a hard limit, where parked handlers count. */
  get occupied(): number {
    return this.leases.size - this.batched + this.batches.size + this.reserved;
  }

  abstract send(order: Order): void;
  abstract started(lease: Lease): boolean;
  /** Releases the task, unless it starts first. */
  abstract recall(lease: Lease): void;
  /** Deals with a handler that has not stopped in time. */
  abstract kill(lease: Lease): void;

  /** Deals with a timeout that the event loop has not even noticed. */
  blocked?(lease: Lease): void;

  /** Takes waiting tasks for at most so many slots, and reports whether it had room for any. */
  takeFrom(subscription: Subscription, slots: number, resultBytes: number): boolean {
    const { waiting, batchSize } = subscription;
    if (slots <= 0) return false;
    if (batchSize === 1) {
      this.give(waiting.splice(0, slots), resultBytes);
      return true;
    }
    if (this.batched + batchSize > MAX_BATCHED) return false;
    const leases = subscription.takeBatch();
    const time = now();
    for (const lease of leases) if (lease.deferred) lease.began = time;
    this.lastBatchSlot--;
    this.give(leases, resultBytes, new Batch(this.lastBatchSlot, leases.length));
    return true;
  }

  give(leases: Lease[], resultBytes: number, batch?: Batch): void {
    const slots: number[] = [];
    const tasks: string[] = [];
    for (const lease of leases) {
      try {
        tasks.push(JSON.stringify([lease.subscription.queue, lease.task]));
      } catch {
        lease.task.json = undefined; // Nor could a hook be sent it.
        const message = `the input of ${lease.task.kind} is nested too deeply`;
        this.events.ended(lease, { verdict: "dead", error: { type: "InvalidPayload", message } });
        continue;
      }
      lease.host = this;
      // The slots in use and the free ones are together 0 to n - 1, so without a free one the next is n.
      lease.slot = this.free.pop() ?? this.leases.size;
      slots.push(lease.slot);
      this.leases.set(lease.slot, lease);
      lease.batch = batch;
      batch?.leases.add(lease);
    }
    if (batch?.leases.size) {
      this.batches.set(batch.slot, batch);
      this.batched += batch.leases.size;
    }
    this.send({ type: "tasks", slots, tasks: `[${tasks.join()}]`, resultBytes, batch: batch?.slot });
  }

  protected receive(report: Report): void {
    const slot = typeof report === "number" ? report : report.slot;
    const lease = this.leases.get(slot) as Lease;
    if (typeof report !== "number" && !("outcome" in report)) {
      if ("progress" in report) this.events.progress(lease, report.progress);
      else if ("checkpoint" in report) lease.task.checkpoint = report.checkpoint;
      else if ("line" in report) this.events.logged(lease, report.line);
      else if ("attempt" in report) lease.task.attempt = report.attempt;
      else if ("diskFull" in report) lease.began = timeoutRestart(now());
      else if ("aborted" in report) lease.aborted = true;
      else {
        this.parked[report.parked ? "add" : "delete"](this.batches.get(slot) ?? lease);
        this.events.changed();
      }
      return;
    }
    this.parked.delete(lease);
    this.leases.delete(slot);
    this.free.push(slot);
    if (lease.batch) this.leaveBatch(lease, lease.batch);
    this.events.ended(lease, typeof report === "number" ? COMPLETED : report.outcome);
  }

  private leaveBatch(lease: Lease, batch: Batch): void {
    this.batched--;
    batch.leases.delete(lease);
    if (batch.leases.size) return;
    this.batches.delete(batch.slot);
    this.parked.delete(batch);
  }
}

/** Writes an order into the slot table before the executor gets it, since the executor's event loop may be blocked. */
export function pass(order: Order, slotTable: SlotTable, port: MessagePort): void {
  if (order.type === "tasks") for (const slot of order.slots) slotTable.clear(slot);
  if (order.type === "stop") slotTable.stop(order.slot, order.code);
  port.postMessage(order);
}

/** The main thread of this process. */
export class MainThread extends Host implements Hosts {
  readonly taking = true;
  readonly all = [this];

  constructor(
    events: Events,
    private readonly slotTable: SlotTable,
    private readonly port: MessagePort,
    private readonly enforceConcurrency: boolean,
  ) {
    super(events);
    port.on("message", (report: Report) => this.receive(report));
  }

  send(order: Order): void {
    pass(order, this.slotTable, this.port);
  }

  started(lease: Lease): boolean {
    return this.slotTable.started(lease.slot);
  }

  recall(lease: Lease): void {
    if (this.slotTable.recall(lease.slot)) this.events.ended(lease, { verdict: "released" });
  }

  kill(lease: Lease): void {
    const advice = 'only isolation: "process" can end it';
    const effect = this.enforceConcurrency ? "and keeps its slot" : "so another task gets its slot";
    log("warn", `${String(lease)} ignores job.signal, ${effect}; ${advice}`);
    this.send({ type: "park", slot: lease.slot });
    // A release would start the next task of the key while this one runs.
    if (!lease.task.key || lease.stop === "timeout") this.events.ended(lease, { verdict: "stopped" });
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
