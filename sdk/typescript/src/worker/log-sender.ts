// Sends the lines of a task's log. A worker does that in its thread, so they outlast a blocked event loop or a child's crash.
import { randomUUID } from "node:crypto";
import { clearTimeout, setTimeout } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";
import { ServerError } from "../errors.js";
import { backoff, retryable, type Transport } from "../transport.js";
import type * as wire from "../wire.js";
import { Shuttle } from "./shuttle.js";

const LINGER = 50;
const CLOSE_LIMIT = 2000;
const MAX_BYTES = 256 << 10;
const MAX_DROPPED = 2 ** 31 - 1;

const shuttle = new Shuttle("log", "batches");

/** As the server counts it. */
const sizeOf = ({ text, step = "" }: wire.LogLine): number => Buffer.byteLength(text) + Buffer.byteLength(step) + 64;

export class LogSender {
  private lines: wire.LogLine[] = [];
  private bytes = 0;
  private dropped = 0;
  private timer: NodeJS.Timeout | undefined;
  private sending = Promise.resolve();
  private closed = false;

  constructor(
    private readonly transport: Transport,
    private readonly queue: string,
    private readonly leaseToken: string,
  ) {}

  add(line: wire.LogLine): void {
    if (this.closed) return;
    this.lines.push(line);
    for (this.bytes += sizeOf(line); this.bytes > MAX_BYTES; this.dropped++) {
      this.bytes -= sizeOf(this.lines.shift() as wire.LogLine);
    }
    this.timer ??= setTimeout(() => void this.flush(), LINGER);
  }

  /** Sends the rest, or gives up on it. It never rejects. */
  async close(): Promise<void> {
    let limit: NodeJS.Timeout | undefined;
    await Promise.race([this.flush(), new Promise((resolve) => (limit = setTimeout(resolve, CLOSE_LIMIT)))]);
    clearTimeout(limit);
    this.closed = true;
  }

  private flush(): Promise<void> {
    return (this.sending = this.sending.then(() => this.send()));
  }

  private async send(): Promise<void> {
    const { leaseToken, lines, dropped } = this;
    clearTimeout(this.timer);
    [this.lines, this.bytes, this.dropped, this.timer] = [[], 0, 0, undefined];
    if (!lines.length && !dropped) return;
    const json = JSON.stringify({ leaseToken, lines, dropped: Math.min(dropped, MAX_DROPPED), id: randomUUID() });
    const cargo = { size: json.length, json };
    for (let failures = 0; !this.closed; failures++) {
      const answer = await shuttle.send(this.transport, this.queue, "", cargo).catch(() => undefined);
      if (answer && !(answer instanceof ServerError)) return;
      if (!retryable(answer)) break;
      await sleep(backoff(failures));
    }
    this.dropped += dropped + lines.length;
  }
}
