// The clock of a test server.
import type { Client } from "../client.js";
import { ServerError } from "../errors.js";
import type { TaskInfo } from "../info.js";
import * as r from "../rules.js";
import { warn } from "../warnings.js";
import type { TestTime } from "./test-time.js";

const ADVANCE = "/v1/clock:advance";

/** A ready task is waited for no longer than this, since its limit may be 0. */
const LONGEST_LIMIT = 25 * 3600_000;
const FIRST_STEP = 10;
/** A function waits between two attempts of its own. */
const ONLY_TIME = ["STEP_TYPE_SLEEP", "STEP_TYPE_RUN"];

interface Limits {
  holds?: unknown[];
  config?: {
    limit?: string;
    breaker?: boolean;
    rateLimit?: number;
    keyRateLimit?: number;
    fairnessKeys?: { rateLimit?: number }[];
  };
}

export class Clock {
  /** In milliseconds. */
  skipped = 0;

  constructor(private readonly client: Client) {}

  /** A delay counts from the server's time, so requests wait until that has followed a move of the test's clock. */
  followBeforeRequests(time: TestTime): void {
    const { transport } = this.client.connection;
    const request = transport.request.bind(transport);
    let followedAt = time.start;
    let following: Promise<void> | undefined;
    transport.request = async <T>(...args: Parameters<typeof request>): Promise<T> => {
      if (args[1] === ADVANCE) return request<T>(...args);
      if (Date.now() >= followedAt + 1000) {
        followedAt = Date.now();
        following = Promise.allSettled([following]).then(() => this.follow(time.jumped()));
      }
      if (following) await Promise.allSettled([following]); // A drain reports the failure.
      return request<T>(...args);
    };
  }

  async advance(by: r.Duration): Promise<void> {
    await this.client.connection.transport.request("POST", ADVANCE, { by: r.duration(by) });
    this.skipped += r.span(by);
  }

  /** Catches up with a test that has moved its own clock forward by so many milliseconds in all. */
  async follow(jumped: number): Promise<void> {
    if (jumped <= this.skipped) return;
    try {
      await this.advance(jumped - this.skipped);
    } catch (error) {
      if (!(error instanceof ServerError && error.reason === "INVALID_DURATION")) throw error;
      warn(`the server's clock cannot follow the test's: ${error.message}`);
    }
  }

  /** Returns for how long no task of these kinds can start, if none has for `waited` milliseconds. */
  async nextWait(kinds: { has(kind: string): boolean }, waited: number): Promise<number> {
    const { queues, connection } = this.client;
    const now = Date.parse((await connection.transport.serverInfo()).now);
    let wait = Infinity;
    for await (const { name, paused, raw } of queues.list()) {
      const { holds, config: { rateLimit, keyRateLimit, fairnessKeys, limit, breaker } = {} } = raw.queue as Limits;
      const limited =
        !paused &&
        (holds?.length || limit || breaker || rateLimit || keyRateLimit || fairnessKeys?.some((key) => key.rateLimit));
      const timeout = Math.max(LONGEST_LIMIT, 2000 / (rateLimit || Infinity));
      for await (const task of queues.tasks(name, { states: ["delayed", "retrying", "ready", "held"] })) {
        const { kind = "", state } = task;
        if (!kinds.has(kind)) continue;
        const runAt = state === "held" ? await this.wakesAt(task) : task.runAt;
        if (state === "held" && !runAt) continue;
        if (state !== "ready" && runAt) wait = Math.min(wait, Math.max(runAt.getTime() - now, 0) + 2);
        // Nobody tells when a limit lets the next task through, so the steps double.
        else if (!waited || (limited && waited < timeout)) wait = Math.min(wait, Math.max(waited, FIRST_STEP));
        else if (limited && limit) warn(`drain leaves tasks in ${name}, which wait for the limit ${limit}`);
      }
    }
    return wait;
  }

  /** Returns when a held task goes on by itself. Waits for signals, messages and children are not skipped. */
  private async wakesAt({ queue, id, key, raw }: TaskInfo): Promise<Date | undefined> {
    if (raw.heldBy !== "HOLD_REASON_SUSPENDED") return undefined;
    const task = await this.client.handleOf({ queue }, id, { key }).info();
    if (task.state === "ready") return new Date(0); // It has woken since the list was read.
    return ONLY_TIME.includes(task.raw.run?.waiting?.type ?? "") ? task.runAt : undefined;
  }
}
