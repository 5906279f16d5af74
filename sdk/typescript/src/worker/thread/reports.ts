// Sends outcomes to the server. Those that arrive while a request is under way share the next one, or a poll.
import { setImmediate as turn } from "node:timers/promises";
import { ServerError } from "../../errors.js";
import { ATTEMPT_OVER, MENDABLE } from "../../reasons.js";
import { now, sleep } from "../../retries.js";
import { type Answer, answerOf, fitting, retryable, type Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import { diskFull, FULL_DISK_PAUSE, retryableSoon } from "../disk-full.js";
import type { Outcome, Plan, Stored as Entry } from "../messages.js";
import { actionOf, completionBody, partitionOf, reportBody, unreadWarning } from "../requests.js";
import { log, post } from "./log.js";

const MAX_REQUESTS = 2;
const MAX_PIGGYBACKED_BYTES = 4096;
const FIRST_TRY = 3000;

/** A load balancer may send the next try to a node that answers, so it is short at first. All may be slow, too. */
export const tryTimeout = (transport: Transport, failures: number): number =>
  Math.min((failures + 1) * FIRST_TRY, transport.settings.requestTimeout);

/** Completions that go with a poll. */
export interface Piggybacked {
  queue: string;
  entries: Entry[];
  body: string;
}

interface Stream {
  name: string;
  queue: string;
  action: ReturnType<typeof actionOf>;
  waiting: Entry[];
  senders: number;
}

const sizeOf = ({ outcome: { result, error } }: Entry): number =>
  result?.length ?? (error ? JSON.stringify(error).length : 0);

export class Reports {
  /** An outcome counts from `add` until the server has accepted it or refused it for good, also while in a poll. */
  unsent = 0;
  /** The outcomes that the server has accepted. */
  readonly counts = { complete: 0, fail: 0, release: 0 };
  private readonly streams = new Map<string, Stream>();
  private readonly failures = new WeakMap<Entry, number>();

  constructor(
    private readonly transport: Transport,
    private readonly maxItems: number,
    private readonly notify: Plan["notify"],
    private readonly sent: () => void,
  ) {}

  /** The report is sent in the next turn of the event loop, unless a poll takes it along before. It waits for `logged`. */
  add(queue: string, task: wire.Leased, outcome: Outcome, logged?: Promise<void>): void {
    this.unsent++;
    const entry = { queue, task, outcome };
    if (logged) void logged.then(() => this.enqueue(entry));
    else this.enqueue(entry);
  }

  /** Takes the waiting completions of a queue, if all fit into a poll. The caller must call `arrived`. */
  takePiggybacked(queue: string): Piggybacked | undefined {
    const waiting = this.streams.get(queue)?.waiting;
    if (!waiting?.length || waiting.length > this.maxItems) return undefined;
    let size = 0; // This saves encoding large ones twice.
    for (const entry of waiting) {
      size += entry.task.leaseToken.length + sizeOf(entry);
      if (size > MAX_PIGGYBACKED_BYTES) return undefined;
    }
    const body = completionBody(waiting);
    return Buffer.byteLength(body) > MAX_PIGGYBACKED_BYTES ? undefined : { queue, entries: waiting.splice(0), body };
  }

  /** Takes what a poll has answered. Whatever that leaves open is sent again, without a poll. */
  arrived({ entries }: Piggybacked, results: wire.Item[] = []): void {
    const again =
      results.length === entries.length ? this.answered("complete", entries, results.map(answerOf)) : entries;
    for (const entry of again) this.enqueue(entry, partitionOf(entry.task.leaseToken));
  }

  private enqueue(entry: Entry, partition = ""): void {
    const { queue, outcome } = entry;
    const action = actionOf(outcome);
    let name = action === "complete" ? queue : `${queue}/${action === "fail" ? action : (outcome.delay ?? 0)}`;
    if (partition) name += ` ${partition}`;
    let stream = this.streams.get(name);
    if (!stream) {
      stream = { name, queue, action, waiting: [], senders: 0 };
      this.streams.set(name, stream);
    }
    stream.waiting.push(entry);
    if (stream.waiting.length === 1 && stream.senders < MAX_REQUESTS) void this.send(stream);
  }

  private async send(stream: Stream): Promise<void> {
    const { queue, action, waiting } = stream;
    const path = this.transport.path(queue, `/tasks:${action}`);
    stream.senders++;
    await turn();
    while (waiting.length) {
      const entries = waiting.splice(0, fitting(waiting, sizeOf, this.maxItems));
      const deadline = now() + tryTimeout(this.transport, this.failures.get(entries[0] as Entry) ?? 0);
      const answers = await this.transport.batch(path, entries, reportBody, { deadline, repeats: retryableSoon });
      const again = this.answered(action, entries, answers);
      this.sent();
      if (again.length) void this.postpone(queue, again, answers.some(diskFull));
    }
    stream.senders--;
    if (!stream.senders) this.streams.delete(stream.name);
  }

  /** Other reports go first. They may be for a partition that works, or free space on a full disk. */
  private async postpone(queue: string, entries: Entry[], full: boolean): Promise<void> {
    if (full) log("warn", `${entries.length} results of queue ${queue} wait for space on the server's disks`);
    else log("warn", `cannot report ${entries.length} tasks of queue ${queue} yet`);
    for (const entry of entries) this.failures.set(entry, (this.failures.get(entry) ?? 0) + 1);
    await sleep(full ? 2 * FULL_DISK_PAUSE : 500);
    for (const entry of entries) this.enqueue(entry, partitionOf(entry.task.leaseToken));
  }

  /** Returns the entries to send again. */
  private answered(action: Stream["action"], entries: Entry[], answers: Answer[]): Entry[] {
    const again = entries.filter((entry, i) => {
      const answer = answers[i];
      if (answer instanceof ServerError) return this.refused(entry, answer);
      if (answer?.unreadMessages) log("warn", unreadWarning(entry.task, answer.unreadMessages));
      this.stored(action, entry);
      return false;
    });
    this.unsent -= entries.length - again.length;
    return again;
  }

  private stored(action: Stream["action"], attempt: Entry): void {
    this.counts[action]++;
    if (this.notify[action]) post({ type: "stored", attempt });
  }

  /** Reports whether to send it again. */
  private refused(entry: Entry, error: ServerError): boolean {
    const { task, outcome } = entry;
    const { reason, message } = error;
    if (MENDABLE.includes(reason) || retryable(error)) return true;
    const completed = outcome.verdict === "completed";
    if (completed && reason === "TASK_ALREADY_COMPLETED") {
      this.stored("complete", entry); // The answer to an earlier try was lost.
    } else if (!completed && ATTEMPT_OVER.includes(reason)) {
      if (outcome.error) this.stored("fail", entry); // The server has failed the attempt already.
    } else if (reason !== "TASK_CANCELLED") {
      log("warn", `the server has not accepted that ${task.kind} ${task.id} is ${outcome.verdict}: ${message}`);
    }
    return false;
  }
}
