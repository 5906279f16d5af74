// Sends polls with IDs, and abandons those that fail, so that their tasks go back without losing an attempt.
import { randomUUID } from "node:crypto";
import { hasReason } from "../../errors.js";
import { seconds } from "../../rules.js";
import { backoff, now, sleep } from "../../retries.js";
import { FAILOVER, retryable, type Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import { stepSupport } from "../requests.js";
import { tryTimeout } from "./reports.js";

export const DEFERRED_TIMEOUTS = "deferred_timeouts";
const FEATURE = "poll_ids";
const FEATURE_CHECK = 10_000;
const MAX_IDS = 1000;
const GRACE = 10_000;
const ABANDON_TIME = 15_000;
const MAX_PROMISE = 3_600_000;
/** Only its timeout ends a poll at a node that has fallen silent. So polls are short while their queue has had tasks. */
const BUSY_WAIT = 2000;
const BUSY_FOR = 60_000;
/** For how long polls get all of their grace after one was late. */
const SLOW_FOR = 60_000;

export interface PollCall {
  wait: number;
  /** The JSON of the completions that go with it. */
  complete?: string;
  signal?: AbortSignal;
}

export class PollSender {
  /** How long after its wait a poll is given up. */
  private readonly grace: number;
  private slowUntil = -Infinity;
  private checkedAt = now();
  private readonly busyUntil = new Map<string, number>();
  /** The queue of each poll that is under way. */
  private readonly open = new Map<string, string>();
  /** The IDs to abandon, by queue. `sendLost` runs for each entry. */
  private readonly lost = new Map<string, string[]>();

  constructor(
    private readonly transport: Transport,
    private features: string[],
    private readonly stickyWorker: string | undefined,
  ) {
    const { requestTimeout } = transport.settings;
    this.grace = Math.min(requestTimeout, Math.max(requestTimeout / 3, GRACE));
  }

  /** The server has taken all abandoned polls. */
  get flushed(): boolean {
    return !this.lost.size;
  }

  /** Polls once. */
  async send(queue: string, request: object, call: PollCall): Promise<wire.Polled> {
    if (now() < (this.busyUntil.get(queue) ?? 0)) call = { ...call, wait: Math.min(call.wait, BUSY_WAIT) };
    this.refreshFeatures();
    if (!this.features.includes(FEATURE)) return this.post(queue, request, call, this.grace);
    const pollId = randomUUID();
    const promise = Math.min(call.wait + this.grace + ABANDON_TIME, MAX_PROMISE);
    this.open.set(pollId, queue);
    let lost = true;
    // A late poll has probably lost its connection, and is cheap to abandon. If the server is slow, the next waits.
    const start = now();
    const grace = start < this.slowUntil ? this.grace : Math.min(this.grace, FAILOVER);
    try {
      const polled = await this.post(
        queue,
        { ...request, pollId, abandonSeconds: Math.ceil(promise / 1000) },
        call,
        grace,
      );
      lost = !!polled.abandon;
      return polled;
    } finally {
      if (now() > start + call.wait + FAILOVER / 2) this.slowUntil = now() + SLOW_FOR;
      if (this.open.delete(pollId) && lost) this.abandon(queue, pollId);
    }
  }

  /** Abandons the polls that are under way. No task that they still bring may start. */
  abandonOpen(): void {
    for (const [pollId, queue] of this.open) this.abandon(queue, pollId);
    this.open.clear();
  }

  private async post(
    queue: string,
    request: object,
    { wait, complete, signal }: PollCall,
    grace: number,
  ): Promise<wire.Polled> {
    const path = this.transport.path(queue, "/tasks:poll");
    const rest = complete ? `,"complete":${complete}` : "";
    const { journalVersion, missingFeatures } = stepSupport(this.features);
    const body = `${JSON.stringify({ ...request, journalVersion }).slice(0, -1)},"wait":"${seconds(wait)}"${rest}}`;
    const deadline = now() + wait + grace;
    const polled = await this.transport.request<wire.Polled>("POST", path, body, {
      wait,
      deadline,
      once: true,
      signal,
    });
    if (missingFeatures) for (const task of polled.tasks) task.missingFeatures = missingFeatures;
    if (polled.tasks.length) this.busyUntil.set(queue, now() + BUSY_FOR);
    return polled;
  }

  has(feature: string): boolean {
    return this.features.includes(feature);
  }

  /** An older server refuses the fields. It may be upgraded while the worker runs. */
  private refreshFeatures(): void {
    if (now() < this.checkedAt + FEATURE_CHECK) return;
    this.checkedAt = now();
    if (this.has(FEATURE) && this.has(DEFERRED_TIMEOUTS) && !stepSupport(this.features).missingFeatures) return;
    this.transport.serverInfo(now() + this.grace).then(
      ({ features }) => (this.features = features),
      () => undefined,
    );
  }

  private abandon(queue: string, pollId: string): void {
    const ids = this.lost.get(queue) ?? [];
    // Polls lose tasks when an outage begins or ends, and get none while it lasts.
    if (ids.length >= MAX_IDS) ids.splice(MAX_IDS / 2, 1);
    ids.push(pollId);
    this.lost.set(queue, ids);
    if (ids.length === 1) void this.sendLost(queue);
  }

  private async sendLost(queue: string): Promise<void> {
    for (let failures = 0; this.lost.has(queue);) {
      // Each try has the newest ones too: while one partition is down, the others still release their tasks.
      const sent = new Set(this.lost.get(queue));
      if (!(await this.tryToAbandon(queue, [...sent], failures))) {
        failures++;
        await sleep(backoff(failures));
        continue;
      }
      const left = this.lost.get(queue)?.filter((pollId) => !sent.has(pollId));
      if (left?.length) this.lost.set(queue, left);
      else this.lost.delete(queue);
    }
  }

  /** Reports whether the server has taken them, or refused them for good. */
  private async tryToAbandon(queue: string, pollIds: string[], failures: number): Promise<boolean> {
    const path = this.transport.path(queue, "/polls:abandon");
    const body = { pollIds, stickyWorker: this.stickyWorker };
    const deadline = now() + Math.min(tryTimeout(this.transport, failures), GRACE);
    try {
      await this.transport.request("POST", path, body, { deadline, once: true });
      return true;
    } catch (error) {
      return !retryable(error) && !hasReason(error, "STORAGE_FAILED");
    }
  }
}
