// Decides which queues a worker polls, and for how many tasks. It does no I/O and reads no clock.
import type { Subscription } from "./subscription.js";

/** A worker fetches ahead what it finishes in half of this time, so fast handlers never wait and slow ones hoard nothing. */
const RATE_WINDOW = 100;
/** A crash costs waiting tasks an attempt, so nothing is fetched ahead for this long after a task that has only one. */
const PREFETCH_PAUSE = 60_000;
const QUICK_POLLS = 2;
const OVERDUE = 500;

export interface Poll {
  subscription: Subscription;
  count: number;
  /** How many slots so many tasks take. */
  slots: number;
  long: boolean;
  sent: number;
}

/**
 * A subscription with a backlog gets quick polls, which reserve room and take turns by weight.
 * Each other subscription has a long poll, which reserves nothing: an idle queue must not keep handlers from a busy one.
 */
export class Demand {
  readonly polls = new Set<Poll>();
  private recent = 0;
  private recentAt = 0;
  private noPrefetchUntil = -Infinity;

  constructor(
    readonly subscriptions: Subscription[],
    private readonly strictOrder: boolean,
    private readonly maxPoll: number,
  ) {
    // A strict order must find each subscription empty before it polls the next.
    for (const subscription of subscriptions) subscription.backlog = strictOrder;
  }

  finished(count: number, now: number): void {
    this.recent = this.decayed(now) + count;
    this.recentAt = now;
  }

  pausePrefetch(now: number): void {
    this.noPrefetchUntil = now + PREFETCH_PAUSE;
  }

  prefetch(now: number): number {
    return now < this.noPrefetchUntil ? 0 : Math.floor(this.decayed(now) / 2);
  }

  /** Returns the polls to send, if there is room in so many slots. */
  plan(room: number, now: number): Poll[] {
    for (const subscription of this.subscriptions) room -= subscription.ready(now);
    if (room <= 0) return [];
    const quick = [...this.polls].filter((poll) => !poll.long && now - poll.sent < OVERDUE);
    const occupied = new Set([...this.polls].filter((poll) => !quick.includes(poll)).map((poll) => poll.subscription));
    const free = this.subscriptions.filter(
      (subscription) => !occupied.has(subscription) && subscription.pausedUntil <= now && subscription.wanted(room) > 0,
    );
    const planned = free
      .filter((subscription) => !subscription.backlog)
      .map((subscription) => this.poll(subscription, room, true, now));

    for (const poll of quick) room -= poll.slots;
    let busy = free.filter((subscription) => subscription.backlog);
    for (let n = quick.length; n < QUICK_POLLS && room > 0 && busy.length; n++) {
      const poll = this.poll(this.first(busy), room, false, now);
      poll.subscription.served += poll.slots / poll.subscription.weight;
      room -= poll.slots;
      planned.push(poll);
      busy = busy.filter((subscription) => subscription.wanted(room) > 0);
    }
    return planned;
  }

  /** `got` is in the unit of the poll's count, in which a batch that the server has formed is one. */
  answered(poll: Poll, got: number, tasks = got): void {
    this.polls.delete(poll);
    const { subscription } = poll;
    const used = subscription.slotsFor(got);
    subscription.outstanding -= poll.count - tasks;
    if (poll.long) {
      // A subscription earns no credit while it is idle.
      const others = this.subscriptions.filter((other) => other.backlog).map((other) => other.served);
      subscription.served =
        Math.max(subscription.served, others.length ? Math.min(...others) : 0) + used / subscription.weight;
    } else {
      subscription.served -= (poll.slots - used) / subscription.weight;
    }
    subscription.backlog = got > poll.count >> 1;
  }

  /** Returns the subscription whose tasks go to an executor first. */
  nextWaiting(now: number): Subscription | undefined {
    const subscriptions = this.subscriptions.filter((subscription) => subscription.ready(now));
    return subscriptions.length ? this.first(subscriptions) : undefined;
  }

  private first(subscriptions: Subscription[]): Subscription {
    return subscriptions.reduce((best, subscription) =>
      (!this.strictOrder || subscription.queue === best.queue) && subscription.served < best.served
        ? subscription
        : best,
    );
  }

  private poll(subscription: Subscription, room: number, long: boolean, now: number): Poll {
    const count = Math.min(subscription.wanted(room), this.maxPoll);
    subscription.outstanding += count;
    const poll = { subscription, count, slots: subscription.slotsFor(count), long, sent: now };
    this.polls.add(poll);
    return poll;
  }

  private decayed(now: number): number {
    return this.recent * Math.exp((this.recentAt - now) / RATE_WINDOW);
  }
}
