// What one poll can ask for, and the tasks that such polls have brought. It does no I/O and reads no clock.
import type * as wire from "../../wire.js";
import type { Kind } from "../messages.js";
import { isLastRetry, kindGroups } from "../requests.js";
import type { Lease } from "./leases.js";

/** The most tasks that a worker leases for one batch handler and queue. */
const MAX_LEASED = 10_000;

/** Some kinds of one queue. A kind with a batch handler has a subscription of its own, in which its batches fill. */
export class Subscription {
  backlog = false;
  /** The slots that it has used, divided by its weight. */
  served = 0;
  pausedUntil = 0;
  failures = 0;
  polled = false;
  /** The tasks that its open polls may bring, and those that have come and have no outcome yet. */
  outstanding = 0;
  /** Tasks that no executor has yet. Those that get no batch are at the front. */
  waiting: Lease[] = [];
  /** The server has formed the batches of its last tasks, as under a limit. A poll then counts batches. */
  private grouped: boolean;

  constructor(
    readonly queue: string,
    readonly kinds: string[],
    readonly weight: number,
    /** How many tasks share a slot. */
    readonly batchSize = 1,
    private readonly maxOutstanding = Infinity,
    readonly oneRequest = false,
  ) {
    this.grouped = oneRequest; // Asking for too few costs a poll, but too many would waste the limit.
  }

  /** When the batch that is not full has to start, if there is one. */
  get fillBy(): number {
    if (!this.partial) return Infinity;
    return Math.min(...this.ungrouped.slice(-this.partial).map(({ fillBy }) => fillBy));
  }

  /** Returns how many slots its waiting tasks need. A batch that is still filling needs none. */
  ready(now: number): number {
    const groups = this.oneRequest ? new Set(this.waiting.flatMap(({ group }) => group ?? [])).size : 0;
    const full = Math.floor((this.ungrouped.length - this.singles) / this.batchSize);
    return groups + this.singles + full + (now >= this.fillBy ? 1 : 0);
  }

  /** Returns how much a poll has to ask for to fill so many slots. */
  wanted(slots: number): number {
    return Math.min(
      this.grouped ? slots : slots * this.batchSize - this.partial,
      this.maxOutstanding - this.outstanding,
    );
  }

  /** Returns how much of a poll's count these tasks have used. */
  noteAnswer(tasks: wire.Leased[]): number {
    if (!this.oneRequest || !tasks.length) return tasks.length;
    this.grouped = tasks.some(({ batch }) => batch !== undefined);
    return new Set(tasks.map(({ batch, id }) => batch ?? id)).size;
  }

  /** Removes the tasks of the next call. Those of a server's batch wait side by side. */
  takeBatch(): Lease[] {
    const { waiting } = this;
    const size = this.singles ? 1 : this.batchSize;
    const other = waiting.slice(0, size).findIndex(({ group }) => group !== waiting[0]?.group);
    return waiting.splice(0, other < 0 ? size : other);
  }

  add(lease: Lease): void {
    if (this.batchSize > 1 && isLastRetry(lease.task)) this.waiting.unshift(lease);
    else this.waiting.push(lease);
  }

  /** How many of the waiting tasks get no batch. */
  get singles(): number {
    const count = this.waiting.findIndex(({ task }) => !isLastRetry(task));
    return count < 0 ? this.waiting.length : count;
  }

  slotsFor(count: number): number {
    return this.grouped ? count : Math.ceil(count / this.batchSize);
  }

  private get ungrouped(): Lease[] {
    return this.oneRequest ? this.waiting.filter(({ group }) => !group) : this.waiting;
  }

  private get partial(): number {
    return (this.ungrouped.length - this.singles) % this.batchSize;
  }
}

/** Every queue is polled for every kind, since a producer can send a task to any queue. */
export function subscriptionsOf(kinds: Kind[], queues: [string, number][]): Subscription[] {
  const groups = kindGroups(kinds.filter(({ batch }) => !batch).map(({ name }) => name));
  return queues.flatMap(([queue, weight]) => [
    ...groups.map((group) => new Subscription(queue, group, weight)),
    ...kinds.flatMap(({ name, batch }) =>
      batch ? new Subscription(queue, [name], weight, batch.size, MAX_LEASED, batch.oneRequest) : [],
    ),
  ]);
}
