// Decides which queues a worker polls, and for how many tasks. It does no I/O and reads no clock.
import { kindGroups } from "../requests.js";
import type { Lease } from "./leases.js";

/** A worker fetches ahead what it finishes in half of this time, so fast handlers never wait and slow ones hoard nothing. */
const RATE_WINDOW = 100;
/** A crash costs waiting tasks an attempt, so nothing is fetched ahead for this long after a task that has only one. */
const CAUTION = 60_000;
const QUICK_POLLS = 2;
const OVERDUE = 500;

/** Some kinds of one queue, which one poll can ask for. */
export class Lane {
  backlog = false;
  served = 0;
  pausedUntil = 0;
  failures = 0;
  polled = false;
  /** Tasks that no desk has yet. */
  waiting: Lease[] = [];

  constructor(
    readonly queue: string,
    readonly kinds: string[],
    readonly weight: number,
  ) {}
}

export interface Poll {
  lane: Lane;
  count: number;
  long: boolean;
  sent: number;
}

/** Every queue is polled for every kind, since a producer can send a task to any queue. */
export function lanesOf(kinds: string[], queues: [string, number][]): Lane[] {
  const groups = kindGroups(kinds);
  return queues.flatMap(([queue, weight]) => groups.map((group) => new Lane(queue, group, weight)));
}

/**
 * A lane with a backlog gets quick polls, which reserve room and take turns by weight.
 * Each other lane has a long poll, which reserves nothing: an idle queue must not keep handlers from a busy one.
 */
export class Demand {
  readonly polls = new Set<Poll>();
  private recent = 0;
  private recentAt = 0;
  private cautiousUntil = -Infinity;

  constructor(
    readonly lanes: Lane[],
    private readonly strictOrder: boolean,
    private readonly maxPoll: number,
  ) {
    // A strict order must find each lane empty before it polls the next.
    for (const lane of lanes) lane.backlog = strictOrder;
  }

  finished(count: number, now: number): void {
    this.recent = this.decayed(now) + count;
    this.recentAt = now;
  }

  fragile(now: number): void {
    this.cautiousUntil = now + CAUTION;
  }

  prefetch(now: number): number {
    return now < this.cautiousUntil ? 0 : Math.floor(this.decayed(now) / 2);
  }

  /** Returns the polls to send, if there is room for so many tasks. */
  plan(room: number, now: number): Poll[] {
    for (const lane of this.lanes) room -= lane.waiting.length;
    if (room <= 0) return [];
    const quick = [...this.polls].filter((poll) => !poll.long && now - poll.sent < OVERDUE);
    const occupied = new Set([...this.polls].filter((poll) => !quick.includes(poll)).map((poll) => poll.lane));
    const free = this.lanes.filter((lane) => !occupied.has(lane) && lane.pausedUntil <= now);
    const planned = free.filter((lane) => !lane.backlog).map((lane) => this.poll(lane, room, true, now));

    for (const poll of quick) room -= poll.count;
    const busy = free.filter((lane) => lane.backlog);
    for (let n = quick.length; n < QUICK_POLLS && room > 0 && busy.length; n++) {
      const poll = this.poll(this.first(busy), room, false, now);
      poll.lane.served += poll.count / poll.lane.weight;
      room -= poll.count;
      planned.push(poll);
    }
    return planned;
  }

  answered(poll: Poll, got: number): void {
    this.polls.delete(poll);
    const { lane } = poll;
    if (poll.long) {
      // A lane earns no credit while it is idle.
      const others = this.lanes.filter((other) => other.backlog).map((other) => other.served);
      lane.served = Math.max(lane.served, others.length ? Math.min(...others) : 0) + got / lane.weight;
    } else {
      lane.served -= (poll.count - got) / lane.weight;
    }
    lane.backlog = got > poll.count >> 1;
  }

  /** Returns the lane whose tasks go to a desk first. */
  nextWaiting(): Lane | undefined {
    const lanes = this.lanes.filter((lane) => lane.waiting.length);
    return lanes.length ? this.first(lanes) : undefined;
  }

  private first(lanes: Lane[]): Lane {
    return lanes.reduce((best, lane) => (!this.strictOrder && lane.served < best.served ? lane : best));
  }

  private poll(lane: Lane, room: number, long: boolean, now: number): Poll {
    const poll = { lane, count: Math.min(room, this.maxPoll), long, sent: now };
    this.polls.add(poll);
    return poll;
  }

  private decayed(now: number): number {
    return this.recent * Math.exp((this.recentAt - now) / RATE_WINDOW);
  }
}
