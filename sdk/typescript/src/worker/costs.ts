// What a running handler tells the limit of its queue.
import { hasReason, InvalidInput, messageOf, type ServerError } from "../errors.js";
import { cost } from "../options.js";
import { LEASE_OVER } from "../reasons.js";
import * as r from "../rules.js";
import { retryable } from "../transport.js";
import { NotRetryable, Snooze } from "../verdicts.js";
import { MAX_WARNINGS } from "../warnings.js";
import type { RunningJob } from "./job.js";
import { currentStep } from "./steps/scope.js";

const WAIT = 5000;
const warned = new Set<string>();

interface Answer {
  taken?: boolean;
  warning?: string;
}

export class CostSender {
  /** It is set once a cost was refused. It ends the attempt, whatever the handler makes of it. */
  refusal: Snooze | undefined;
  private readonly refusedSteps = new Set<string>();
  private readonly open = new Set<Promise<void>>();

  constructor(
    private readonly job: RunningJob,
    private readonly leaseToken: string,
    private readonly atMostOnce: boolean,
  ) {}

  take(given: unknown): Promise<void> {
    return this.track(this.sendTake(given));
  }

  correct(given: unknown): Promise<void> {
    return this.track(this.sendCorrection(given));
  }

  /** What the function of such a step has returned or thrown is neither a value nor a failure. */
  throwIfRefusedIn(step: string): void {
    if (this.refusal && this.refusedSteps.has(step)) throw this.refusal;
  }

  /** Waits for the calls that the handler has not awaited, since they need its lease. */
  async close(): Promise<void> {
    await Promise.allSettled(this.open);
  }

  private async track(call: Promise<void>): Promise<void> {
    this.open.add(call);
    try {
      await call;
    } finally {
      this.open.delete(call);
    }
  }

  private async sendTake(given: unknown): Promise<void> {
    const { job } = this;
    const body = { cost: cost(given), wait: r.seconds(WAIT) };
    if (this.atMostOnce) {
      const problem = `${job.kind} has atMostOnce, but takeCost can make a handler start again; give the task a cost`;
      throw new NotRetryable(problem, { type: "InvalidCost" });
    }
    job.throwIfAborted();
    try {
      if (!this.refusal && (await this.send("takeCost", body, WAIT)).taken) return job.throwIfAborted();
    } catch (error) {
      if (hasReason(error, ...LEASE_OVER)) job.lose((error as ServerError).reason);
      throw error;
    }
    this.refusal ??= Object.assign(new Snooze(0), { message: "the task waits for the limit of its queue" });
    const step = job.run && currentStep(job.run);
    if (step) this.refusedSteps.add(step.name);
    job.run?.end(this.refusal);
    throw this.refusal;
  }

  private async sendCorrection(given: unknown): Promise<void> {
    const body = { cost: cost(given) };
    if (!Object.keys(body.cost).length) throw new InvalidInput("correctCost needs rates, as in { tokens: 1200 }");
    try {
      await this.send("correctCost", body, 0);
    } catch (error) {
      if (!retryable(error) && !hasReason(error, ...LEASE_OVER)) throw error;
      // The call is made and paid for. Failing the attempt would repeat it.
      this.job.warnWorker(`cannot correct its cost: ${messageOf(error)}`);
    }
  }

  private async send(action: string, fields: object, wait: number): Promise<Answer> {
    const { job, leaseToken } = this;
    const { transport } = job.client.connection;
    const path = transport.path(job.queue, `/tasks:${action}`);
    const answer = await transport.request<Answer>(
      "POST",
      path,
      { leaseToken, ...fields },
      { wait, needs: ["limits"] },
    );
    const warning = answer.warning && `queue ${job.queue}: ${answer.warning}`;
    if (warning && !warned.has(warning) && warned.size < MAX_WARNINGS) {
      warned.add(warning);
      job.warnWorker(warning);
    }
    return answer;
  }
}
