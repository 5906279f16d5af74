// Moves tasks from the server to the executors, and their outcomes back.
//
// Invariants:
// - A lease is in `leaseManager.leased` from its poll until its outcome is known, and is reported exactly once.
// - Meanwhile it is in one place: waiting in its subscription, among the suspects, or with a host.
// - Only `pump` assigns tasks and plans polls, and it does neither once a stop is wanted.
import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import { ServerError, ServerTooOld } from "../../errors.js";
import { ENDS_WORKER } from "../../reasons.js";
import { backoff, now, sleep } from "../../retries.js";
import { retryable, type Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import { LogSender } from "../log-sender.js";
import type { Kind, Outcome, Plan, Problem } from "../messages.js";
import { BatchWarnings } from "./batch-warnings.js";
import { Demand, type Poll } from "./demand.js";
import { Health } from "./health.js";
import { Holds } from "./holds.js";
import type { Events, Host, Hosts } from "./host.js";
import { LeaseManager, TICK } from "./lease-manager.js";
import { HEARTBEAT, Lease } from "./leases.js";
import { HardLimit } from "./limit.js";
import { log } from "./log.js";
import { LostAttempts } from "./lost-attempts.js";
import { DEFERRED_TIMEOUTS, PollSender } from "./poll-sender.js";
import { Reports } from "./reports.js";
import { type Subscription, subscriptionsOf } from "./subscription.js";
import { Suspects } from "./suspects.js";

const POLL_WAIT = 20_000;
/** Completions that are piggybacked on a poll are confirmed only when it ends. */
const PIGGYBACK_WAIT = 50;
const PIGGYBACK_PAUSE = 60_000;
const MAX_UNSENT = 10_000;
const FLUSH_LIMIT = 2500;
/** How long a worker that stops tries to abandon its polls. It covers a change of master. */
const ABANDON_LIMIT = 10_000;
const WARN_EVERY = 60_000;

export function problemOf(error: ServerError, context = ""): Problem {
  return { message: context + error.detail, reason: error.reason, tooOld: error instanceof ServerTooOld };
}

/** A request to stop, which can come before the supervisor exists. */
export class Stop {
  readonly controller = new AbortController();
  now = false;

  constructor() {
    setMaxListeners(0, this.controller.signal);
  }

  get wanted(): boolean {
    return this.controller.signal.aborted;
  }
}

export class Supervisor implements Events {
  private readonly identity = `${hostname().slice(0, 100)}:${process.pid}`;
  private readonly kinds: Map<string, Kind>;
  private readonly demand: Demand;
  private readonly polls: PollSender;
  private readonly reports: Reports;
  private readonly leaseManager: LeaseManager;
  private readonly hosts: Hosts;
  private readonly suspects: Suspects;
  private readonly limit: HardLimit | undefined;
  private readonly holds: Holds;
  private readonly health = new Health();
  private readonly batchWarnings = new BatchWarnings();
  private readonly warnedAt = new Map<string, number>();
  private problem: Problem | undefined;
  private finished = 0;
  private pumping = false;
  private fillTimer: NodeJS.Timeout | undefined;
  /** From when on polls take completions along. */
  private piggybackFrom: number;

  constructor(
    private readonly plan: Plan,
    private readonly transport: Transport,
    private readonly server: wire.ServerInfo,
    private readonly stop: Stop,
    hosts: (events: Events) => Hosts,
  ) {
    const { limits, features } = server;
    this.piggybackFrom = features.includes("complete_and_poll") ? 0 : Infinity;
    this.kinds = new Map(plan.kinds.map((kind) => [kind.name, kind]));
    this.demand = new Demand(subscriptionsOf(plan.kinds, plan.queues), plan.strictOrder, limits.pollTasks);
    this.polls = new PollSender(transport, features, plan.stickyWorker);
    this.reports = new Reports(transport, limits.batchItems, plan.notify, () => this.changed());
    const lost = new LostAttempts(transport, plan.notify.fail);
    this.leaseManager = new LeaseManager(transport, this.reports, lost, plan.killAfter, limits.batchItems);
    this.hosts = hosts(this);
    this.holds = new Holds(transport, this.leaseManager);
    const slots = plan.concurrency * (plan.isolation?.processes ?? 1);
    this.limit = plan.enforceConcurrency ? new HardLimit(this.hosts, slots, plan.killAfter) : undefined;
    this.suspects = new Suspects(
      this.hosts,
      this.leaseManager,
      this.reports,
      lost,
      plan.concurrency,
      limits.resultBytes,
      this.limit,
    );
  }

  /** Works until it is stopped, and returns what has gone wrong. */
  async run(): Promise<Problem | undefined> {
    const { queues, settings, concurrency, isolation } = this.plan;
    const where = `${queues.map(([name]) => name).join(", ")} in namespace ${settings.namespace} at ${settings.urls.join()}`;
    const size = concurrency * (isolation?.processes ?? 1);
    log("info", `working on ${where}; handlers at once: ${size}; kinds: ${[...this.kinds.keys()].join(", ")}`);
    for (const kind of this.kinds.values()) {
      this.batchWarnings.checkAttempts(kind, kind.maxAttempts);
      if (kind.declaresTimeout && !this.polls.has(DEFERRED_TIMEOUTS)) this.batchWarnings.checkWait(kind, kind.timeout);
    }
    const ticker = setInterval(() => {
      this.leaseManager.sweep(now());
      this.health.check(this.hosts.all, now(), !!this.limit?.stuck);
      this.pump();
    }, TICK);
    this.pump();
    if (!this.stop.wanted)
      await new Promise((resolve) => this.stop.controller.signal.addEventListener("abort", resolve));
    await this.drain();
    clearInterval(ticker);
    await this.hosts.close();
    return this.problem;
  }

  ended(lease: Lease, outcome: Outcome): void {
    if (outcome.fatal) this.fail(`${String(lease)} has crashed the worker`);
    if (outcome.verdict !== "released" || outcome.suspendedAt) this.finished += 1 / (lease.batch?.size ?? 1);
    this.changed(); // First, so that the next poll is planned before the report leaves, and can take it along.
    if (outcome.hold) void this.holds.place(lease, outcome.hold, outcome);
    else this.leaseManager.settle(lease, outcome);
  }

  suspected(lease: Lease, again: boolean): void {
    this.suspects.remember(lease);
    if (!again) return;
    log("warn", `${String(lease)} was in a process that has died, and will start again alone`);
    lease.host = undefined;
    lease.task.startsAgain = true;
    if (!lease.task.missingFeatures?.includes("parallel_waits")) lease.log?.restart();
    this.accept(lease);
    this.leaseManager.recallIfLate(lease, now());
  }

  progress(lease: Lease, progress: wire.Progress): void {
    this.leaseManager.progress(lease, progress);
  }

  logged(lease: Lease, line: wire.LogLine): void {
    if (lease.reported) return;
    lease.log ??= new LogSender(this.transport, lease.subscription.queue, lease.task.leaseToken);
    lease.log.add(line);
  }

  /** The outcomes of one turn of the event loop make room together, so that polls are few and large. */
  changed(): void {
    if (!this.pumping) setImmediate(() => this.pump());
    this.pumping = true;
  }

  fail(problem: string | Problem): void {
    this.problem ??= typeof problem === "string" ? { message: problem } : problem;
    this.stop.controller.abort();
  }

  private async drain(): Promise<void> {
    const { leaseManager, reports, demand, plan } = this;
    for (const host of this.hosts.all) if (host.leases.size) host.send({ type: "stopping" });
    log("info", `stopping; waiting up to ${plan.stopTimeout / 1000} s; tasks held: ${leaseManager.leased.size}`);
    this.polls.abandonOpen();
    const stopBy = now() + plan.stopTimeout;
    leaseManager.recallAll();
    await until(() => !(leaseManager.leased.size + reports.unsent) || this.stop.now, plan.stopTimeout);
    for (const lease of leaseManager.leased) leaseManager.stop(lease, "shutdown");
    await until(() => !leaseManager.leased.size, plan.killAfter + 500);
    await until(
      () => !reports.unsent && !this.holds.pending.size && !demand.polls.size && this.polls.flushed,
      FLUSH_LIMIT,
    );
    await until(() => this.polls.flushed || this.stop.now, Math.min(stopBy - now(), ABANDON_LIMIT - FLUSH_LIMIT));
    if (!this.polls.flushed)
      log("warn", "cannot abandon the last polls; if they were given tasks, these lose an attempt");
    const left = reports.unsent + leaseManager.leased.size;
    if (left) this.fail(`tasks that were not reported, and lose an attempt when their leases expire: ${left}`);
    log("info", `stopped; tasks completed: ${reports.counts.complete}, attempts failed: ${reports.counts.fail}`);
  }

  /** Gives waiting tasks to the executors, and polls for more. */
  private pump(): void {
    const time = now();
    this.pumping = false;
    this.demand.finished(this.finished, time);
    this.finished = 0;
    const taking = this.hosts.all.filter((host) => host.taking);
    this.limit?.update(time);
    if (this.stop.wanted) return;
    if (this.limit?.stuck) return this.leaseManager.recallAll();
    this.suspects.admit(time);
    if (this.suspects.halted || !taking.length) return;
    let room = this.limit ? this.fillSlots(this.limit, taking, time) : this.distribute(taking, time);
    this.wakeForBatches(time);
    if (this.holds.pending.size) return;
    // The tasks of a process that runs a suspect, or is being replaced, still count.
    const others = this.hosts.all.filter((host) => !host.taking);
    if (!this.limit) room -= others.reduce((load, host) => load + host.load, 0);
    // Those that wait behind a suspect must not keep its subtasks out.
    if (!others.some((host) => host.parked.size)) room -= this.suspects.waiting.size;
    if (this.reports.unsent < MAX_UNSENT) for (const poll of this.demand.plan(room, time)) void this.poll(poll);
  }

  /** Pumps again when the wait of a batch ends, if that is before the next tick. */
  private wakeForBatches(time: number): void {
    let next = Infinity;
    for (const { fillBy } of this.demand.subscriptions) if (fillBy > time) next = Math.min(next, fillBy);
    clearTimeout(this.fillTimer);
    if (next <= time + TICK) this.fillTimer = setTimeout(() => this.pump(), Math.ceil(next - time));
  }

  /** Returns how many more tasks or batches the hosts have room for. */
  private distribute(hosts: Host[], time: number): number {
    const { concurrency } = this.plan;
    const prefetch = this.suspects.waiting.size ? 0 : this.plan.prefetch; // A suspect needs a free slot.
    const limit = concurrency + Math.min(Math.floor(this.demand.prefetch(time) / hosts.length), prefetch);
    for (;;) {
      const subscription = this.demand.nextWaiting(time);
      if (!subscription) break;
      const host = hosts.reduce((best, other) => (other.load < best.load ? other : best));
      const count = Math.min(limit - host.load, Math.ceil(subscription.waiting.length / hosts.length));
      if (!host.takeFrom(subscription, count, this.server.limits.resultBytes)) break;
    }
    return hosts.reduce((room, host) => room + Math.max(limit - host.load, 0), 0);
  }

  /** Like `distribute`, under a hard limit. An executor starts what it is given, so prefetched tasks wait in their subscriptions. */
  private fillSlots(limit: HardLimit, hosts: Host[], time: number): number {
    const { concurrency, prefetch } = this.plan;
    for (;;) {
      const subscription = this.demand.nextWaiting(time);
      if (!subscription) break;
      const host = hosts.reduce((best, other) => (other.occupied < best.occupied ? other : best));
      const count = Math.min(
        limit.free,
        concurrency - host.occupied,
        Math.ceil(subscription.waiting.length / hosts.length),
      );
      if (!host.takeFrom(subscription, count, this.server.limits.resultBytes)) break;
    }
    const room = hosts.reduce((sum, host) => sum + concurrency - host.occupied, 0);
    const ahead = this.suspects.waiting.size ? 0 : Math.min(this.demand.prefetch(time), prefetch * hosts.length);
    return Math.min(room, limit.free) + ahead;
  }

  private async poll(poll: Poll): Promise<void> {
    const { subscription } = poll;
    // The first poll, and one after a failure, only has to show whether polling works.
    const works = subscription.polled && !subscription.failures;
    const piggybacked =
      works && poll.sent >= this.piggybackFrom ? this.reports.takePiggybacked(subscription.queue) : undefined;
    const wait = poll.long && works ? (piggybacked ? PIGGYBACK_WAIT : POLL_WAIT) : 0;
    const request = {
      identity: this.identity,
      maxTasks: poll.count,
      kinds: subscription.kinds,
      onlyKinds: true,
      isolates: this.server.features.includes("suspects") || undefined,
      heartbeatSeconds: HEARTBEAT / 1000,
      workerVersion: this.plan.version,
      stickyWorker: this.plan.stickyWorker,
      queueMustExist: subscription.polled, // A poll must not bring back a queue that was deleted.
      // Without the feature, no queue has a limit.
      batches:
        subscription.oneRequest && this.polls.has("limits")
          ? { [subscription.kinds[0] as string]: subscription.batchSize }
          : undefined,
    };
    const signal = piggybacked ? undefined : this.stop.controller.signal; // With completions, it soon ends by itself.
    let polled: wire.Polled;
    try {
      polled = await this.polls.send(subscription.queue, request, { wait, complete: piggybacked?.body, signal });
    } catch (error) {
      this.demand.answered(poll, 0);
      if (piggybacked) this.reports.arrived(piggybacked);
      if (piggybacked && !retryable(error)) {
        // The node may be an older one. A plain poll will tell.
        this.piggybackFrom = now() + PIGGYBACK_PAUSE;
        this.changed();
      } else if (!this.stop.wanted) this.pollFailed(subscription, error);
      return;
    }
    if (piggybacked) this.reports.arrived(piggybacked, polled.completed?.results);
    if (this.warnedAt.delete(subscription.queue)) log("info", `polling queue ${subscription.queue} again`);
    subscription.polled = true;
    subscription.failures = 0;
    if (polled.abandon) subscription.pausedUntil = now() + backoff(1);
    this.demand.answered(poll, subscription.noteAnswer(polled.tasks), polled.tasks.length);
    const time = now();
    for (const [batch, tasks] of Map.groupBy(polled.tasks, ({ batch }) => batch)) {
      const group = batch === undefined ? undefined : {};
      for (const task of tasks) {
        const lease = new Lease(task, this.kinds.get(task.kind) as Kind, subscription, time, polled.serverTime);
        lease.group = group;
        if (task.maxAttempts === 1) this.demand.pausePrefetch(time);
        this.leaseManager.leased.add(lease);
        this.accept(lease);
      }
    }
    this.pump();
  }

  private accept(lease: Lease): void {
    const unwanted = this.stop.wanted || this.holds.cover(lease) || (this.suspects.halted && !lease.task.suspect);
    if (unwanted) this.leaseManager.settle(lease, { verdict: "released" });
    else if (!this.suspects.take(lease)) {
      if (lease.subscription.batchSize > 1) this.beginFilling(lease);
      lease.subscription.add(lease);
    }
  }

  private beginFilling(lease: Lease): void {
    const { task, kind } = lease;
    lease.deferred = !task.timeout || this.polls.has(DEFERRED_TIMEOUTS);
    this.batchWarnings.checkAttempts(kind, task.maxAttempts);
    if (!lease.deferred) this.batchWarnings.checkWait(kind, lease.timeout);
  }

  private pollFailed(subscription: Subscription, error: unknown): void {
    if (!(error instanceof ServerError)) throw error;
    const { reason, retryAfter, message } = error;
    // Only the first poll can show that the worker is set up wrongly. Whatever happens later may pass.
    const problem = problemOf(error, `cannot poll queue ${subscription.queue}: `);
    if (ENDS_WORKER.includes(reason) || (!subscription.polled && reason !== "QUEUE_NOT_FOUND" && !retryable(error))) {
      return this.fail(problem);
    }
    subscription.failures++;
    subscription.pausedUntil = now() + (retryAfter ?? backoff(subscription.failures));
    if (subscription.failures > 2 && now() > (this.warnedAt.get(subscription.queue) ?? -Infinity) + WARN_EVERY) {
      this.warnedAt.set(subscription.queue, now());
      log("warn", `cannot poll queue ${subscription.queue}, and will keep trying: ${message}`);
    }
  }
}

async function until(condition: () => boolean, limit: number): Promise<void> {
  for (const end = now() + limit; !condition() && now() < end;) await sleep(5);
}
