// The requests for the journal of one leased task.
import { setTimeout as sleep } from "node:timers/promises";
import { ServerError, ServerTooOld } from "../../errors.js";
import { LEASE_OVER, MENDABLE } from "../../reasons.js";
import { STEPS } from "../../steps/call.js";
import { backoff, own, retryable, type Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import { diskFull } from "../disk-full.js";
import type { RunningJob } from "../job.js";
import { Shuttle } from "../shuttle.js";

/** So many requests can be under way for a queue. A task keeps to one lane, so its steps are recorded in order. */
const LANES = 2;

const shuttle = new Shuttle("record", "records");
let recorders = 0;

function noneIfTooOld(error: unknown): wire.Journal {
  if (error instanceof ServerTooOld) return {};
  throw error;
}

export class Recorder {
  private readonly transport: Transport;
  private readonly lane = recorders++ % LANES;
  private readonly spec: string;

  /** With `patient`, it repeats a request for as long as the lease lasts. */
  constructor(
    private readonly job: RunningJob,
    private readonly task: wire.Leased,
    private readonly patient: boolean,
  ) {
    this.transport = job.client.connection.transport;
    this.spec = JSON.stringify({ id: task.id, key: task.key });
  }

  async *pages(): AsyncGenerator<wire.Journal> {
    let page = this.task.startsAgain ? await this.read("").catch(noneIfTooOld) : (this.task.journal ?? {});
    yield page;
    while (page.nextPageToken) yield (page = await this.read(page.nextPageToken));
  }

  /** `fields` is JSON without its braces. */
  record(name: string, fields: string, shortAnswer: boolean, afterFailure: boolean): Promise<wire.Item> {
    const { transport, job, task } = this;
    const head = `{"leaseToken":"${task.leaseToken}","name":${JSON.stringify(name)},${fields}`;
    const json = head + (afterFailure ? ',"afterFailure":true}' : "}");
    let tries = 0;
    return this.repeat(async () => {
      const token = transport.token ? await transport.credential() : "";
      // The answer to a repetition has the whole value.
      const cargo = { size: head.length, json, spec: shortAnswer && !tries++ ? this.spec : undefined };
      const answer = await shuttle.send(transport, job.queue, `${this.lane}/${token}`, cargo);
      if (answer instanceof ServerError) throw own(answer);
      if (answer.attempt) job.renumber(answer.attempt);
      return answer;
    });
  }

  private async read(pageToken: string): Promise<wire.Journal> {
    const { transport, job, task } = this;
    const [path, body] = [transport.path(job.queue, "/tasks:journal"), { leaseToken: task.leaseToken, pageToken }];
    const page = await this.repeat(() => transport.request<{ journal?: wire.Journal }>("POST", path, body, STEPS));
    return page.journal ?? {};
  }

  private async repeat<T>(request: () => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        return await request();
      } catch (error) {
        if (!(error instanceof ServerError)) throw error;
        const { reason, retryAfter } = error;
        if (LEASE_OVER.includes(reason)) this.job.lose(reason);
        // The first try may have met a connection that the server had closed.
        if (!(MENDABLE.includes(reason) || retryable(error)) || (failures && !this.patient)) throw error;
        if (diskFull(error)) await this.job.pauseForSpace();
        else await sleep(retryAfter ?? (failures && backoff(failures)));
        this.job.throwIfAborted();
      }
    }
  }
}
