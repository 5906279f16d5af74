// A step that runs a function, perhaps with a timeout and attempts of its own.
import { clearTimeout, setTimeout } from "node:timers";
import { stringify } from "../../json.js";
import { attempts, retry } from "../../options.js";
import * as r from "../../rules.js";
import { checksNothing, type Schema } from "../../schema.js";
import type { StepContext, StepOptions } from "../../steps/types.js";
import { now } from "../../retries.js";
import { isValueError } from "../../values/errors.js";
import { NotRetryable, RetryAfter, Snooze, TaskAborted } from "../../verdicts.js";
import * as wire from "../../wire.js";
import { partsOf } from "../failure.js";
import { redact } from "../redact.js";
import { storedError } from "../texts.js";
import type { Plan, Store } from "./call.js";
import { fieldsOf } from "./fields.js";
import { isFinished } from "./journal.js";
import { ignore } from "./promise.js";
import type { Run } from "./run.js";
import { inStep } from "./scope.js";
import { checkReturned, valueOf } from "./values.js";

const OPTIONS: r.Rules<StepOptions> = { maxAttempts: attempts, timeout: r.positiveSpan, retry };

export class FunctionPlan implements Plan {
  readonly type = "RUN";
  readonly needs: string[] | undefined;
  private readonly options: r.Fields | undefined;
  /** It is set if the step has attempts of its own. */
  private readonly policy: r.Fields | undefined;
  private startedAt = 0;
  /** The function has returned in this run. */
  private returned = false;

  constructor(
    private readonly run: Run,
    private readonly name: string,
    private readonly schema: Schema,
    private readonly action: (context?: StepContext) => unknown,
    options: unknown,
  ) {
    this.options = options === undefined ? undefined : r.render(options, OPTIONS);
    if (!this.options || !Object.keys(this.options).length) return;
    this.policy = { maxAttempts: this.options.maxAttempts ?? run.job.maxAttempts, retry: this.options.retry };
    this.needs = ["parallel_waits"];
  }

  async begin(store: Store): Promise<void> {
    const { run, name, schema } = this;
    this.startedAt = now();
    let value: unknown;
    try {
      value = await (this.options ? this.callWithContext() : inStep(run, name, this.action));
    } catch (error) {
      run.job.costs?.throwIfRefusedIn(name);
      return this.storeError(store, error);
    }
    run.job.costs?.throwIfRefusedIn(name);
    if (run.job.noticed) run.job.throwIfAborted(); // The function may have left its work undone.
    try {
      let json = stringify(value ?? null, "its value");
      if (!checksNothing(schema)) json = await checkReturned(run, name, schema, value, json);
      this.returned = true;
      await this.storeValue(store, value === undefined ? undefined : json);
    } catch (error) {
      run.fail(name, error);
      if (!run.recorder.parallel || error instanceof TaskAborted) return;
      await run.record({ name, fields: '"unrecorded":true' }).catch(ignore);
    }
  }

  read(step: wire.Step): unknown {
    if (checksNothing(this.schema)) return wire.decode(step.value);
    return valueOf(this.run, this.schema, step, "its recorded value", this.returned);
  }

  private get attempt(): number | undefined {
    return this.policy && (this.run.journal.step(this.name)?.failures ?? 0) + 1;
  }

  /** A function that ignores its signal goes on after the timeout, and its outcome is dropped. */
  private callWithContext(): Promise<unknown> {
    const { run, name, action, attempt } = this;
    const timeout = this.options?.timeout as number | undefined;
    const controller = new AbortController();
    let signal: AbortSignal | undefined;
    const context: StepContext = {
      attempt: attempt ?? run.job.attempt,
      // The value of a function that has not looked at the signal is recorded even after an abort.
      get signal() {
        return (signal ??= AbortSignal.any([run.job.signal, controller.signal]));
      },
    };
    return new Promise((resolve, reject) => {
      const expire = (limit: number): void => {
        const error = Object.assign(new Error(`took longer than its timeout of ${limit / 1000}s`), { name: "Timeout" });
        reject(error);
        controller.abort(error);
      };
      const timer = timeout && setTimeout(expire, Math.min(timeout, r.MAX_TIMER), timeout);
      inStep(run, name, () => action(context), attempt)
        .finally(() => clearTimeout(timer))
        .then(resolve, reject);
    });
  }

  private storeValue(store: Store, json: string | undefined): Promise<unknown> {
    if (json === undefined) return store(this.commonFields(), { returned: {} });
    const { job } = this.run;
    const { values } = job.client;
    const common = this.commonFields();
    const fieldsWith = (stored: string): string => `"value":{"json":${stored}},${common}`;
    const fields = values
      ? job.retryEncoding(() => values.encode(json, job.valueInfo("step"))).then(fieldsWith)
      : fieldsWith(json);
    return store(fields, { returned: { value: { json: JSON.parse(json) } } });
  }

  private async storeError(store: Store, error: unknown): Promise<void> {
    const { run } = this;
    run.job.throwIfAborted();
    if (error instanceof Snooze || isValueError(error) || (run.ending && error === run.ending.error)) throw error;
    const parts = partsOf(redact(run.job.client, error));
    const notRetryable = error instanceof NotRetryable;
    const backoff = error instanceof RetryAfter && retry({ initial: error.delay, max: error.delay, jitter: 0 });
    const common = this.commonFields(backoff ? { retry: backoff } : {});
    const fieldsWith = (stored: wire.ErrorParts): string => `${fieldsOf({ error: stored, notRetryable })},${common}`;
    const { encodesTexts } = run.job.client;
    const step = await store(encodesTexts ? storedError(run.job, parts).then(fieldsWith) : fieldsWith(parts));
    if (!isFinished(step) && !this.policy) run.end(error);
  }

  private commonFields(override?: r.Fields): string {
    const elapsed = `"elapsed":"${r.seconds(now() - this.startedAt)}"`;
    return this.policy ? `${elapsed},${fieldsOf({ ...this.policy, ...override, attempt: this.attempt })}` : elapsed;
  }
}
