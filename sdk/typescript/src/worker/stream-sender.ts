// Sends what a handler writes to its streams, in batches. It drops nothing: a writer waits for room, and learns of errors.
import { randomUUID } from "node:crypto";
import { InvalidInput, ServerError } from "../errors.js";
import type { Stream } from "../job.js";
import { stringify } from "../json.js";
import { LEASE_OVER, MENDABLE } from "../reasons.js";
import { backoff, sleep } from "../retries.js";
import { own, retryable } from "../transport.js";
import { diskFull, retryableSoon } from "./disk-full.js";
import type { RunningJob } from "./job.js";
import { currentStep } from "./steps/scope.js";

const MAX_NAME = 255;
const MAX_WRITE = 64 << 10;
const MAX_WAITING = 1 << 20;
const MAX_BATCH = 256 << 10;
const OVERHEAD = 16;

/** A call of a step's function, or the handler itself, in one stream. */
interface Writer {
  readonly id: string;
  readonly stream: string;
  readonly step: string;
  readonly attempt: number;
  /** How many of its values are stored. */
  offset: number;
}

interface Write {
  readonly writer: Writer;
  readonly json: string;
}

export class StreamSender {
  private readonly writers = new Map<string, Writer>();
  private waiting: Write[] = [];
  private bytes = 0;
  /** It ends when all values so far are dealt with, and never rejects. */
  private rounds = Promise.resolve();
  /** It is final, since later values must not overtake those that have failed. */
  private failure: { error: unknown } | undefined;
  private closed = false;

  constructor(
    private readonly job: RunningJob,
    private readonly leaseToken: string,
  ) {}

  open(name: string): Stream {
    const valid = typeof name === "string" && name.isWellFormed() && /^\P{Cc}+$/u.test(name);
    if (!valid || Buffer.byteLength(name) > MAX_NAME) {
      throw new InvalidInput(`the name of a stream must have 1 to ${MAX_NAME} bytes, and no control characters`);
    }
    return { write: (value) => this.write(name, value), flush: () => this.flush() };
  }

  /** Waits until the values so far are stored. */
  async flush(): Promise<void> {
    await this.rounds;
    if (this.failure) throw this.failure.error;
  }

  /** Refuses further values, and stores the others. */
  close(): Promise<void> {
    this.closed = true;
    return this.flush();
  }

  /** It throws rather than rejects, so that a caller who does not wait learns of errors too. */
  private write(stream: string, value: unknown): Promise<void> {
    const subject = `a value of stream ${JSON.stringify(stream)}`;
    if (this.failure) throw this.failure.error;
    if (this.closed || this.job.ended)
      throw new InvalidInput("cannot write to a stream after its handler has returned");
    if (value === undefined) throw new InvalidInput(`${subject} is undefined`);
    const json = stringify(value, subject);
    const size = Buffer.byteLength(json);
    if (size > MAX_WRITE) {
      throw new InvalidInput(`${subject} has ${size} bytes, but at most ${MAX_WRITE} are allowed; write it in parts`);
    }
    this.waiting.push({ writer: this.writerOf(stream), json });
    this.bytes += json.length;
    if (this.waiting.length === 1) this.rounds = this.rounds.then(() => this.sendWaiting());
    return this.bytes > MAX_WAITING ? this.rounds : Promise.resolve();
  }

  private writerOf(stream: string): Writer {
    const { run } = this.job;
    const { name: step = "", attempt = 0 } = (run && currentStep(run)) ?? {};
    const key = `${stream}\n${step}`;
    const last = this.writers.get(key);
    if (last && last.attempt > attempt) throw new InvalidInput(`step ${JSON.stringify(step)} has started again`);
    if (last?.attempt === attempt) return last;
    const writer = { id: randomUUID(), stream, step, attempt, offset: 0 };
    this.writers.set(key, writer);
    return writer;
  }

  /** What is written meanwhile goes with the next round. */
  private async sendWaiting(): Promise<void> {
    const writes = this.waiting;
    this.waiting = [];
    try {
      if (this.failure) return;
      for (const [writer, its] of Map.groupBy(writes, (write) => write.writer)) await this.sendAll(writer, its);
    } catch (error) {
      this.failure = { error };
    } finally {
      for (const { json } of writes) this.bytes -= json.length;
    }
  }

  private async sendAll(writer: Writer, writes: Write[]): Promise<void> {
    let batch: string[] = [];
    let bytes = 0;
    for (const { json } of writes) {
      const stored = await this.encode(json);
      const size = OVERHEAD + Buffer.byteLength(stored);
      if (batch.length && bytes + size > MAX_BATCH) {
        await this.send(writer, batch);
        batch = [];
        bytes = 0;
      }
      batch.push(`{"json":${stored}}`);
      bytes += size;
    }
    await this.send(writer, batch);
  }

  private encode(json: string): string | Promise<string> {
    const { job } = this;
    const { values } = job.client;
    return values ? job.retryEncoding(() => values.encode(json, job.valueInfo("stream"))) : json;
  }

  /** Keeps trying for as long as the attempt lasts. */
  private async send(writer: Writer, values: string[]): Promise<void> {
    const { job, leaseToken } = this;
    const { transport } = job.client.connection;
    const { id, stream, step, offset } = writer;
    const head = JSON.stringify({ leaseToken, stream, step, writer: id, offset });
    const body = `{"batches":[${head.slice(0, -1)},"values":[${values.join()}]}]}`;
    const call = { needs: ["streams"], repeats: retryableSoon };
    for (let failures = 0; ; failures++) {
      const [answer] = await transport.batch(transport.path(job.queue, "/tasks:stream"), [body], () => body, call);
      if (!(answer instanceof ServerError)) break;
      if (LEASE_OVER.includes(answer.reason)) job.lose(answer.reason);
      const mayPass = MENDABLE.includes(answer.reason) || retryable(answer);
      if (!mayPass || job.inTest || job.ended) throw own(answer);
      await (diskFull(answer) ? job.pauseForSpace() : sleep(backoff(failures)));
      job.throwIfAborted();
    }
    writer.offset += values.length;
  }
}
