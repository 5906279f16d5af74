// Sends the lines of a task's log. A worker does that in its thread, so they outlast a blocked event loop or a child's crash.
import { randomUUID } from "node:crypto";
import { clearTimeout, setTimeout } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";
import { ServerError } from "../errors.js";
import { backoff } from "../retries.js";
import { retryable, type Transport } from "../transport.js";
import type * as wire from "../wire.js";
import { partitionOf } from "./requests.js";
import { Batcher } from "./batcher.js";

const LINGER = 50;
const CLOSE_LIMIT = 2000;
const MAX_BYTES = 256 << 10;
const MAX_DROPPED = 2 ** 31 - 1;

const batcher = new Batcher("log", "batches");

/** As the server counts it. */
const sizeOf = ({ text, step = "" }: wire.LogLine): number => Buffer.byteLength(text) + Buffer.byteLength(step) + 64;

interface Batch {
  lines: wire.LogLine[];
  dropped: number;
}

export class LogSender {
  private lines: wire.LogLine[] = [];
  private bytes = 0;
  private dropped = 0;
  private timer: NodeJS.Timeout | undefined;
  private sending = Promise.resolve();
  private closed = false;
  private restarts = 0;
  /** The server has yet to hear that the handler has started again. */
  private restarted: true | undefined;

  constructor(
    private readonly transport: Transport,
    private readonly queue: string,
    private readonly leaseToken: string,
  ) {}

  add(line: wire.LogLine): void {
    if (this.closed) return;
    this.lines.push(line);
    this.bytes += sizeOf(line);
    while (this.bytes > MAX_BYTES) {
      this.dropped++;
      this.bytes -= sizeOf(this.lines.shift() as wire.LogLine);
    }
    this.timer ??= setTimeout(() => void this.flush(), LINGER);
  }

  /** The handler starts again under the same lease, so the next lines belong to another run. */
  restart(): void {
    const batch = this.take();
    this.restarts++;
    this.sending = this.sending.then(async () => {
      await this.send(batch);
      this.restarted = true;
    });
  }

  /** Sends the rest, or gives up on it. It never rejects. */
  async close(): Promise<void> {
    let limit: NodeJS.Timeout | undefined;
    await Promise.race([this.flush(), new Promise((resolve) => (limit = setTimeout(resolve, CLOSE_LIMIT)))]);
    clearTimeout(limit);
    this.closed = true;
  }

  private flush(): Promise<void> {
    const { restarts } = this;
    this.sending = this.sending.then(() => (restarts === this.restarts ? this.send(this.take()) : undefined));
    return this.sending;
  }

  private take(): Batch {
    const { lines, dropped } = this;
    clearTimeout(this.timer);
    this.lines = [];
    this.bytes = 0;
    this.dropped = 0;
    this.timer = undefined;
    return { lines, dropped: Math.min(dropped, MAX_DROPPED) };
  }

  private async send({ lines, dropped }: Batch): Promise<void> {
    const { transport, queue, leaseToken, restarted } = this;
    if (!lines.length && !dropped) return;
    const records = [JSON.stringify({ leaseToken, lines, dropped, restarted, id: randomUUID() })];
    for (let failures = 0; !this.closed; failures++) {
      const [answer] = await batcher
        .send(transport, queue, "", { records, partition: partitionOf(leaseToken) })
        .catch(() => []);
      if (answer && !(answer instanceof ServerError)) {
        this.restarted = undefined;
        return;
      }
      if (!retryable(answer)) break;
      await sleep(backoff(failures));
    }
    this.dropped += dropped + lines.length;
  }
}
