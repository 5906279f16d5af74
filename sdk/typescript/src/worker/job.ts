import type { Client } from "../client.js";
import { ServerError } from "../errors.js";
import { TaskHandle } from "../handle.js";
import { type Failure, failureOf } from "../info.js";
import type { FailedTask, HandlerJob, LogLevel, Stream, TaskLog } from "../job.js";
import { stringify } from "../json.js";
import type { Cost, DroppedFields } from "../options.js";
import { expect } from "../rules.js";
import { checksNothing, type OutputOf, type Schema } from "../schema.js";
import type { HandlerSteps } from "../steps/types.js";
import type { Handler, Task } from "../task.js";
import { backoff, now, sleep } from "../retries.js";
import type { Answer } from "../transport.js";
import { envelopeIn } from "../values/envelope.js";
import { ValueUnavailable } from "../values/errors.js";
import { type ValueInfo, valueInfo, type ValueRole } from "../values/info.js";
import { encodeLine, readableError } from "../values/texts.js";
import type { ValueCodecs } from "../values/value-codecs.js";
import { type AbortCode, NotRetryable, TaskAborted } from "../verdicts.js";
import { advise } from "../warnings.js";
import * as wire from "../wire.js";
import { withoutCapture } from "./console.js";
import { asNobody } from "./context.js";
import { CostSender } from "./costs.js";
import { diskFull, FULL_DISK_PAUSE, retryableSoon } from "./disk-full.js";
import { logOf } from "./log.js";
import { stepsOf } from "./steps/calls.js";
import { Run } from "./steps/run.js";
import { currentStep } from "./steps/scope.js";
import { StreamSender } from "./stream-sender.js";

/** What runs a job: a worker's executor, or a test. */
export interface JobRuntime {
  readonly client: Client;
  /** Of the reports within so many milliseconds, only the last is passed on. */
  readonly progressGap: number;
  readonly handlers: ReadonlyMap<string, Handler>;
  readonly taskLogs: boolean | LogLevel | undefined;
  readonly stopping?: boolean;
  /** Whether a test ends the run after each step, and how many milliseconds its server's clock has skipped. */
  readonly test?: { restarts: boolean; skipped: number };
  /** For tasks that have none, in milliseconds. */
  readonly defaultTimeout?: number;
  /** Writes to the worker's own log. */
  warn(message: string): void;
  log(slot: number, line: wire.LogLine): void;
  renumbered?(slot: number, attempt: number): void;
  saved?(slot: number, checkpoint: wire.Value): void;
  diskFull?(slot: number): void;
  stopCode(slot: number): AbortCode | undefined;
  progress(slot: number, progress: wire.Progress): void;
}

const MAX_PROGRESS_TEXT = 1024;
const ENCODE_TIMEOUT = 60_000;

export class RunningJob implements HandlerJob {
  readonly id: string;
  readonly kind: string;
  readonly key: string;
  attempt: number;
  readonly maxAttempts: number;
  readonly headers: Record<string, string>;
  readonly lastError: string;
  readonly #runtime: JobRuntime;
  readonly #slot: number;
  readonly #task: wire.Leased;
  #controller: AbortController | undefined;
  #run: Run | undefined;
  #steps: HandlerSteps | undefined;
  #log: TaskLog | undefined;
  /** It ends when the lines so far are encoded and passed on. */
  #lines: Promise<void> | undefined;
  #streams: StreamSender | undefined;
  #costs: CostSender | undefined;
  /** The decoded error of the task that a failure handler was added for. */
  #failure: Failure | undefined;
  /** The task has it as it is stored, and this is decoded. */
  #checkpoint: wire.Value | undefined;
  #lastSave: Promise<unknown> | undefined;
  #ended = false;
  #returnedLate = false;
  #progressAt = -Infinity;
  #progressTimer: NodeJS.Timeout | undefined;
  #unsent: wire.Progress | undefined;

  constructor(
    runtime: JobRuntime,
    slot: number,
    readonly queue: string,
    task: wire.Leased,
  ) {
    this.id = task.id;
    this.kind = task.kind;
    this.key = task.key;
    this.attempt = task.attempt;
    this.maxAttempts = task.maxAttempts;
    this.headers = task.headers;
    this.lastError = task.lastError;
    this.#runtime = runtime;
    this.#slot = slot;
    this.#task = task;
    this.#checkpoint = task.checkpoint;
  }

  get client(): Client {
    return this.#runtime.client;
  }

  get addedAt(): Date {
    return new Date(this.#task.addedAt ?? 0);
  }

  /** It is made on first use, since that costs more than a short handler. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.#look();
    return this.#controller.signal;
  }

  get steps(): HandlerSteps {
    return (this.#steps ??= stepsOf(this.openRun()));
  }

  get log(): TaskLog {
    return (this.#log ??= logOf(this.#runtime.taskLogs, {
      replaying: () => !!this.#run?.journal.ahead.size,
      step: () => this.#run && currentStep(this.#run),
      write: (line) => this.#writeLine(line),
    }));
  }

  #writeLine(line: wire.LogLine): void {
    const { values, encodesTexts } = this.client;
    if (this.#ended) return;
    if (!values || !encodesTexts) return this.#runtime.log(this.#slot, line);
    // What a codec prints would have to be encoded in turn.
    const encoded = withoutCapture(() => encodeLine(values, line.text, this.valueInfo("log")));
    this.#lines = Promise.all([encoded, this.#lines]).then(([text]) => {
      if (!this.#ended) this.#runtime.log(this.#slot, { ...line, text });
    });
  }

  /** It is set once a line has had to be encoded. */
  get encodingLines(): Promise<void> | undefined {
    return this.#lines;
  }

  /** Only a task that has asked for a stream has one. */
  get streams(): StreamSender | undefined {
    return this.#streams;
  }

  /** Only a task that has taken or corrected a cost has one. */
  get costs(): CostSender | undefined {
    return this.#costs;
  }

  #openCosts(): CostSender {
    const atMostOnce = !!this.#runtime.handlers.get(this.kind)?.atMostOnce;
    return (this.#costs ??= new CostSender(this, this.#task.leaseToken, atMostOnce));
  }

  /** The server has formed its batch, and has counted one request for it. */
  get paidAsBatch(): boolean {
    return this.#task.batch !== undefined;
  }

  // The functions are properties, so that a handler can take them out of its job.
  readonly throwIfAborted = (): void => {
    if (this.#look()) this.signal.throwIfAborted();
  };

  readonly takeCost = (cost: Cost = {}): Promise<void> => this.#openCosts().take(cost);

  readonly correctCost = (cost: Cost): Promise<void> => this.#openCosts().correct(cost);

  readonly stream = (name: string): Stream => {
    this.#streams ??= new StreamSender(this, this.#task.leaseToken);
    return this.#streams.open(name);
  };

  readonly progress = (fraction: number | undefined, text = ""): void => {
    if (this.#ended) return;
    // Throwing would fail a task because of its display.
    if (typeof fraction === "number" ? fraction >= 2 : fraction !== undefined) warnOfProgress();
    const known = typeof fraction === "number" && !isNaN(fraction);
    this.#unsent = { fraction: known ? Math.min(Math.max(fraction, 0), 1) : undefined, text };
    const { progressGap } = this.#runtime;
    if (performance.now() >= this.#progressAt + progressGap) this.#sendProgress();
    else this.#progressTimer ??= setTimeout(() => this.#sendProgress(), progressGap);
  };

  readonly saveCheckpoint = async (value: unknown): Promise<void> => {
    const json = stringify(value, "the checkpoint");
    const { values } = this.client;
    if (!values) return this.#save(json, json);
    // A small checkpoint must not overtake a large one.
    const encode = (): Promise<string> => values.encode(json, this.valueInfo("checkpoint"));
    const save = async (): Promise<void> => this.#save(json, await this.retryEncoding(encode));
    this.#lastSave = Promise.resolve(this.#lastSave).then(save, save);
    await this.#lastSave;
  };

  async #save(json: string, stored: string): Promise<void> {
    const checkpoint = { json: JSON.parse(stored) as unknown };
    const { transport } = this.client.connection;
    const report = { leaseToken: this.#task.leaseToken, checkpoint };
    const path = transport.path(this.queue, "/tasks:progress");
    const send = (): Promise<Answer[]> =>
      transport.batch(path, [report], (reports) => ({ reports }), { repeats: retryableSoon });
    let [answer] = await send();
    while (diskFull(answer) && !this.#runtime.test) {
      await this.pauseForSpace();
      this.throwIfAborted();
      [answer] = await send();
    }
    if (answer instanceof ServerError) {
      if (answer.reason !== "TASK_CANCELLED" && answer.reason !== "LEASE_LOST") throw answer;
      this.lose(answer.reason);
    }
    this.#checkpoint = stored === json ? checkpoint : { json: JSON.parse(json) };
    if (!this.#ended) this.#runtime.saved?.(this.#slot, checkpoint);
  }

  async decodeCheckpoint(values: ValueCodecs): Promise<void> {
    this.#checkpoint = await values.decode(this.#task.checkpoint, "checkpoint");
  }

  async decodeFailure(values: ValueCodecs): Promise<void> {
    const { details, ...parts } = (this.failed as FailedTask).error;
    if (details) this.#failure = failureOf(await readableError(values, { ...parts, details: { json: details } }));
  }

  /** Describes a value of this task to the codecs. */
  valueInfo(role: ValueRole): ValueInfo {
    const { id, kind, key, headers } = this;
    const known = {
      id,
      kind,
      key,
      headers,
      fairnessKey: this.#task.fairnessKey,
      tenant: envelopeIn(this.#task)?.tenant,
    };
    return valueInfo(role, this.client.connection.namespace, this.queue, known);
  }

  /** The work behind a value is done, so its encoding outlasts a short outage of a store. */
  async retryEncoding<T>(encode: () => Promise<T>): Promise<T> {
    const deadline = now() + ENCODE_TIMEOUT;
    for (let failures = 0; ; failures++) {
      try {
        return await encode();
      } catch (error) {
        if (!(error instanceof ValueUnavailable) || this.inTest || this.#ended || now() >= deadline) throw error;
        if (!failures) this.warn(`${error.message}; trying again`);
      }
      await sleep(backoff(failures));
      this.throwIfAborted();
    }
  }

  get inTest(): boolean {
    return !!this.#runtime.test;
  }

  /** Follows a write that a full disk has refused. The pause does not count towards the timeout. */
  async pauseForSpace(): Promise<void> {
    if (!this.#ended) this.#runtime.diskFull?.(this.#slot);
    await sleep(FULL_DISK_PAUSE);
  }

  get checkpoint(): unknown {
    return wire.decode(this.#checkpoint);
  }

  get failed(): FailedTask | undefined {
    const header = this.headers["switchyard-failure"];
    const failed = header ? failedOf(header) : undefined;
    return failed && this.#failure ? { ...failed, error: this.#failure } : failed;
  }

  get parents(): TaskHandle[] {
    return this.#parents();
  }

  readonly parentResults = async <O extends Schema = Schema>(task?: Task<Schema, O>): Promise<OutputOf<O>[]> => {
    expect(!task || "output" in task, "what defineTask() returns", task);
    if (
      !task &&
      this.#runtime.handlers
        .values()
        .some((other) => other.task.kind !== this.kind && !checksNothing(other.task.output))
    ) {
      const problem = `${this.kind} reads results without their schema, since it passes no task to parentResults()`;
      if (this.client.strict) throw new NotRetryable(problem);
      advise(problem);
    }
    // Parents have ended, so the handler does not count as waiting.
    return asNobody(() => Promise.all(this.#parents(task?.output).map((parent) => parent.result())));
  };

  /** Only a task with steps has one. */
  get run(): Run | undefined {
    return this.#run;
  }

  openRun(): Run {
    if (this.#run) return this.#run;
    this.#run = new Run(this, this.#task, this.#runtime);
    if (this.#costs?.refusal) this.#run.end(this.#costs.refusal);
    if (this.#ended) void this.#run.close();
    return this.#run;
  }

  /** The limit of this attempt, in milliseconds. */
  get timeout(): number {
    const { handlers, defaultTimeout } = this.#runtime;
    const defined = handlers.get(this.kind)?.task.defaults.timeout as string | undefined;
    return wire.ms(this.#task.timeout) || wire.ms(defined) || defaultTimeout || Infinity;
  }

  /** It is undefined unless the program has chosen. */
  get droppedFields(): DroppedFields | undefined {
    return this.#runtime.handlers.get(this.kind)?.task.droppedFields ?? this.client.droppedFields;
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** Writes to the worker's log, and to that of the task if it is kept. */
  warn(message: string): void {
    this.warnWorker(message);
    if (this.#runtime.taskLogs) this.log.warn(message);
  }

  warnWorker(message: string): void {
    this.#runtime.warn(`${this.kind} ${this.id}: ${message}`);
  }

  /** Attempts count from the last step that has succeeded. */
  renumber(attempt: number): void {
    if (attempt === this.attempt || this.#ended) return;
    this.attempt = this.#task.attempt = attempt;
    this.#runtime.renumbered?.(this.#slot, attempt);
  }

  /** Aborts the signal and throws its reason, after the server has said that the lease is over. */
  lose(reason: string): void {
    const { signal } = this;
    this.abort(reason === "TASK_CANCELLED" ? "cancelled" : "lease_lost");
    signal.throwIfAborted();
  }

  /** The handler may have seen that it should stop. Then its return does not show that the work is done. */
  get noticed(): boolean {
    return this.#controller?.signal.aborted ?? false;
  }

  get returnedLate(): boolean {
    return this.#returnedLate;
  }

  /** Throws if the handler's return does not complete the task, so that middleware sees no success. */
  returned(): void {
    this.#returnedLate = !this.noticed && this.#runtime.stopCode(this.#slot) === "timeout";
    if (this.noticed || this.#returnedLate) this.signal.throwIfAborted();
    if (this.#costs?.refusal) throw this.#costs.refusal;
  }

  abort(code: AbortCode): void {
    if (!this.noticed) this.#controller?.abort(new TaskAborted(code));
  }

  /** The slot is about to belong to another task. */
  end(): void {
    if (this.#unsent) this.#sendProgress();
    this.#ended = true;
  }

  #look(): AbortCode | undefined {
    const code = this.#ended ? undefined : this.#runtime.stopCode(this.#slot);
    if (code) this.abort(code);
    return code ?? (this.#controller?.signal.reason as TaskAborted | undefined)?.code;
  }

  #sendProgress(): void {
    const { fraction, text } = this.#unsent as { fraction?: number; text: unknown };
    clearTimeout(this.#progressTimer);
    this.#progressTimer = this.#unsent = undefined;
    this.#progressAt = performance.now();
    const shown = typeof text === "string" ? text.slice(0, MAX_PROGRESS_TEXT).toWellFormed() : "";
    this.#runtime.progress(this.#slot, { fraction, text: shown });
  }

  #parents(output?: Schema): TaskHandle[] {
    const { after = [], afterIncomplete } = this.#task;
    if (afterIncomplete || (!after.length && "final-of-batch" in this.headers)) {
      throw new NotRetryable(
        "a batch passes no results, and a moved task loses its parents; use `after`, or addBatch with at most 1,000 members",
      );
    }
    return after.map(
      ({ id, queue, key }) => new TaskHandle(this.client, { id, key, queue: queue || this.queue }, output),
    );
  }
}

function failedOf(header: string): FailedTask {
  type Stored = Omit<FailedTask, "error"> & Partial<Record<`error${"Type" | "Message" | "Stack" | "Details"}`, string>>;
  try {
    const {
      errorType: type = "",
      errorMessage: message = "",
      errorStack: stack = "",
      errorDetails,
      attempts = 0,
      ...task
    } = JSON.parse(header) as Stored;
    return {
      ...task,
      attempts,
      error: { type, message, stack, details: errorDetails && (JSON.parse(errorDetails) as unknown) },
    };
  } catch (cause) {
    throw new NotRetryable("the header switchyard-failure is not the server's", { type: "InvalidPayload", cause });
  }
}

let warned = false;

function warnOfProgress(): void {
  if (!warned) process.emitWarning("job.progress() takes a fraction from 0 to 1, not a percentage or an object");
  warned = true;
}
