// The requests for the journal of one leased task. One is under way at a time, so records arrive in their order, and no
// answer is older than the one before it.
import { setTimeout as sleep } from "node:timers/promises";
import { ServerError, ServerTooOld } from "../../errors.js";
import { LEASE_OVER, MENDABLE } from "../../reasons.js";
import { seconds } from "../../rules.js";
import { STEPS } from "../../steps/call.js";
import { backoff } from "../../retries.js";
import { type Answer, fitting, own, retryable, type Transport } from "../../transport.js";
import { forEachLimited } from "../../values/concurrency.js";
import { InvalidEnvelope } from "../../values/errors.js";
import { roleInJournal } from "../../values/info.js";
import { decodeError } from "../../values/texts.js";
import type { ValueCodecs } from "../../values/value-codecs.js";
import type * as wire from "../../wire.js";
import { diskFull } from "../disk-full.js";
import type { RunningJob } from "../job.js";
import { JOURNAL_VERSION, partitionOf } from "../requests.js";
import { Batcher } from "../batcher.js";
import { soon } from "../turns.js";

/** So many requests can be under way for a queue. */
const STREAMS = 2;

const batcher = new Batcher("record", "records");
let recorders = 0;

export interface StepRecord {
  name?: string;
  formerName?: string;
  rivals?: string[];
  /** JSON without its braces. While codecs are at work it is a promise, and the record keeps its place in the order. */
  fields?: string | Promise<string>;
  afterFailure?: boolean;
  /** The answer will not have the step. */
  short?: boolean;
  /** The handler may have nothing to do after it. */
  waits?: boolean;
}

interface Waiter {
  record: StepRecord;
  fields?: string;
  /** It is set until `fields` is, and never rejects. */
  encoding?: Promise<void>;
  resolve: (answer: wire.Item) => void;
  reject: (error: unknown) => void;
}

function noneIfTooOld(error: unknown): wire.Journal {
  if (error instanceof ServerTooOld) return {};
  throw error;
}

const mayPass = (error: unknown): error is ServerError =>
  error instanceof ServerError && (MENDABLE.includes(error.reason) || retryable(error));

/** The error says nothing about the record itself. */
const isUnanswered = (answer: unknown): boolean =>
  answer instanceof ServerError && (LEASE_OVER.includes(answer.reason) || mayPass(answer));

export class Recorder {
  /** The server has the feature "parallel_waits". */
  parallel: boolean;
  /** That of the last record, if the server has accepted it. */
  suspendAfter: number | undefined;
  /** That of the last record which was sent. */
  sentSuspendAfter: number | undefined;
  private readonly transport: Transport;
  private readonly stream = recorders++ % STREAMS;
  private readonly spec: string;
  private readonly waiting: Waiter[] = [];
  private readonly reads: (() => Promise<void>)[] = [];
  private serving = false;

  constructor(
    private readonly job: RunningJob,
    private readonly task: wire.Leased,
    /** Whether to repeat a request for as long as the lease lasts. */
    private readonly retrying: boolean,
    /** Returns `suspendAfter` if the handler is idle but for so many records. */
    private readonly idleAfter: (records: number) => number | undefined,
  ) {
    this.parallel = !task.missingFeatures?.includes("parallel_waits");
    this.transport = job.client.connection.transport;
    this.spec = JSON.stringify({ id: task.id, key: task.key });
  }

  async load(): Promise<wire.Journal> {
    const first = this.task.startsAgain ? await this.page("").catch(noneIfTooOld) : (this.task.journal ?? {});
    this.parallel ||= first.order !== undefined;
    return this.withOtherPages(first);
  }

  /** Returns the steps with a higher order. */
  read(after: number): Promise<wire.Journal> {
    const read = async (): Promise<wire.Journal> => this.withOtherPages(await this.page("", after), after);
    return new Promise((resolve, reject) => {
      this.reads.push(() => read().then(resolve, reject));
      this.schedule();
    });
  }

  record(record: StepRecord): Promise<wire.Item> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { record, resolve, reject };
      if (typeof record.fields === "object") waiter.encoding = this.awaitFields(waiter, record.fields);
      else waiter.fields = record.fields;
      this.waiting.push(waiter);
      this.schedule();
    });
  }

  /** Takes back a suspension. */
  async resume(linger: number): Promise<void> {
    await this.post("resume", { linger: seconds(linger) });
  }

  private async awaitFields(waiter: Waiter, fields: Promise<string>): Promise<void> {
    try {
      waiter.fields = await fields;
      waiter.encoding = undefined;
    } catch (error) {
      this.waiting.splice(this.waiting.indexOf(waiter), 1);
      waiter.reject(error);
    }
  }

  /** Values are decoded before the journal gets them, so the speed of a store cannot change the order of outcomes. */
  private decode(steps: wire.Step[]): Promise<void> {
    return forEachLimited(steps, async (step) => {
      const values = this.job.client.values as ValueCodecs;
      step.value = await values.decode(step.value, roleInJournal(step.type));
      try {
        step.error &&= await decodeError(values, step.error);
      } catch (error) {
        if (!(error instanceof InvalidEnvelope)) throw error; // Otherwise it keeps its placeholder in every replay.
      }
    });
  }

  /** Takes the first records that are encoded and fit into a request. */
  private take(): Waiter[] {
    const count = fitting(this.waiting, ({ fields }) => fields?.length ?? 0);
    const unready = this.waiting.findIndex(({ encoding }) => !!encoding);
    return this.waiting.splice(0, unready < 0 ? count : Math.min(count, unready));
  }

  private schedule(): void {
    if (this.serving || !(this.waiting.length + this.reads.length)) return;
    this.serving = true;
    soon(() => void this.serve());
  }

  private async serve(): Promise<void> {
    for (const read of this.reads.splice(0)) await read();
    if (this.waiting[0]?.encoding) await this.waiting[0].encoding;
    let left = this.take();
    for (let failures = 0; left.length; failures++) {
      try {
        if (this.job.streams) await this.job.streams.flush(); // A step that is recorded does not write again.
        const token = this.transport.token ? await this.transport.credential() : "";
        const answers = await this.send(left, token, failures);
        if (this.job.client.values) await this.decode(answers.flatMap((answer) => (answer as wire.Item).step ?? []));
        left = this.settle(left, answers);
        if (left.length) throw own(answers.find(isUnanswered) as ServerError);
      } catch (error) {
        await this.pause(error, failures).catch((reason: unknown) => {
          for (const { reject } of left.splice(0)) reject(reason);
        });
      }
    }
    this.serving = false;
    this.schedule();
  }

  private send(waiters: Waiter[], token: string, failures: number): Promise<Answer[]> {
    const last = waiters.length - 1;
    const idle = this.parallel && waiters.every(({ record }) => record.waits);
    this.sentSuspendAfter = idle ? this.idleAfter(waiters.length) : undefined;
    const records = waiters.map((waiter, i) => this.encode(waiter, i === last ? this.sentSuspendAfter : undefined));
    // The answer to a repetition has the whole value.
    const spec = !failures && waiters.every(({ record }) => record.short) ? this.spec : undefined;
    const item = { records, spec, partition: partitionOf(this.task.leaseToken) };
    return batcher.send(this.transport, this.job.queue, `${this.stream}/${token}`, item);
  }

  /** Returns the records that are still unanswered. */
  private settle(waiters: Waiter[], answers: Answer[]): Waiter[] {
    this.suspendAfter = answers.at(-1) instanceof ServerError ? undefined : this.sentSuspendAfter;
    return waiters.filter((waiter, i) => {
      if (isUnanswered(answers[i])) return true;
      this.answer(waiter, answers[i] as Answer);
      return false;
    });
  }

  private answer({ resolve, reject }: Waiter, answer: Answer): void {
    if (answer instanceof ServerError) return reject(own(answer));
    if (answer.attempt) this.job.renumber(answer.attempt);
    if (answer.warning) this.job.warn(answer.warning);
    resolve(answer);
  }

  private encode({ record, fields }: Waiter, suspendAfter: number | undefined): string {
    const { name, formerName, rivals, afterFailure } = record;
    let json = `{"leaseToken":"${this.task.leaseToken}"`;
    if (name) json += `,"name":${JSON.stringify(name)}`;
    if (formerName) json += `,"formerName":${JSON.stringify(formerName)}`;
    if (rivals) json += `,"rivals":${JSON.stringify(rivals)}`;
    if (fields) json += `,${fields}`;
    if (afterFailure) json += ',"afterFailure":true';
    if (this.parallel) json += `,"journalVersion":${JOURNAL_VERSION}`;
    if (suspendAfter !== undefined) json += `,"suspendAfter":${suspendAfter}`;
    return json + "}";
  }

  private async withOtherPages(first: wire.Journal, after?: number): Promise<wire.Journal> {
    let steps = first.steps ?? [];
    for (let page = first; page.nextPageToken;) {
      page = await this.page(page.nextPageToken, after);
      steps = steps.concat(page.steps ?? []);
    }
    if (this.job.client.values) await this.decode(steps);
    return { ...first, steps };
  }

  private async page(pageToken: string, after?: number): Promise<wire.Journal> {
    return (await this.post<{ journal?: wire.Journal }>("journal", { pageToken, after })).journal ?? {};
  }

  private async post<T>(action: string, fields: object): Promise<T> {
    const path = this.transport.path(this.job.queue, `/tasks:${action}`);
    const body = { leaseToken: this.task.leaseToken, ...fields };
    for (let failures = 0; ; failures++) {
      try {
        return await this.transport.request<T>("POST", path, body, STEPS);
      } catch (error) {
        await this.pause(error, failures);
      }
    }
  }

  /** Waits until a request can be repeated, or throws if it cannot. */
  private async pause(error: unknown, failures: number): Promise<void> {
    if (error instanceof ServerError && LEASE_OVER.includes(error.reason)) this.job.lose(error.reason);
    // The first try may have met a connection that the server had closed.
    if (!mayPass(error) || (failures && (!this.retrying || this.job.ended))) throw error;
    if (diskFull(error)) await this.job.pauseForSpace();
    else await sleep(error.retryAfter ?? (failures && backoff(failures)));
    this.job.throwIfAborted();
  }
}
