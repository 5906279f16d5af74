// Concurrent adds share requests.
import { Shared, type Waiter } from "./shared.js";
import { type Answer, type Call, fitting, retryable, type Transport } from "./transport.js";

const MAX_REQUESTS = 2;
/** A request that takes longer is slow: it may be waiting for a partition that others do not need. */
const SLOW_AFTER = 500;

/** The adds to one queue, or to the sticky queue of one worker. */
export class Adds {
  readonly #transport: Transport;
  readonly #shared: boolean;
  readonly #idle: () => void;
  readonly #path: string;
  readonly #end: string;
  readonly #waiting: Waiter[] = [];
  readonly #requests = new Set<Shared>();
  readonly #slowAfter: number;
  #senders = 0;
  #starting = false;

  /** Without `shared`, only adds of the same turn of the event loop share a request. */
  constructor(transport: Transport, queue: string, stickyWorker: string, shared: boolean, idle: () => void) {
    this.#transport = transport;
    this.#shared = shared;
    this.#idle = idle;
    this.#path = transport.path(queue, "/tasks:add");
    this.#end = stickyWorker ? `,"stickyWorker":${JSON.stringify(stickyWorker)}}` : "}";
    // A sticky queue has one partition.
    this.#slowAfter = stickyWorker ? 0 : Math.min(SLOW_AFTER, transport.settings.requestTimeout / 4);
  }

  add(spec: string): Promise<Answer> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ spec, deadline: this.#transport.deadline(), resolve, reject });
      this.#start();
    });
  }

  /** Adds tasks that fit into one request. */
  async addMany(specs: string[]): Promise<Answer[]> {
    const answers = await this.#send(specs);
    if (!this.#senders) this.#idle();
    return answers;
  }

  #hasRoom(): boolean {
    let load = 0;
    for (const request of this.#requests) load += request.load;
    return !this.#shared || load < MAX_REQUESTS;
  }

  readonly #start = (): void => {
    if (this.#starting || !this.#waiting.length || !this.#hasRoom()) return;
    this.#starting = true;
    this.#senders++;
    void Promise.resolve().then(() => this.#drain()); // Fake timers can replace queueMicrotask.
  };

  async #drain(): Promise<void> {
    this.#starting = false;
    const waiting = this.#shared ? this.#waiting : this.#waiting.splice(0);
    while (waiting.length && this.#hasRoom()) {
      const count = fitting(waiting, ({ spec }) => spec.length);
      const request = new Shared(waiting.splice(0, count), this.#send, this.#transport.budget, this.#start);
      this.#requests.add(request);
      const last = await request.run(this.#slowAfter);
      this.#requests.delete(request);
      if (retryable(last)) this.#expire(waiting, last);
    }
    this.#senders--;
    if (!this.#senders) this.#idle();
  }

  /** In an outage, those who have waited long enough fail without a try of their own. */
  #expire(waiting: Waiter[], error: Answer): void {
    const time = performance.now();
    const count = waiting.findLastIndex(({ deadline }) => deadline <= time) + 1;
    for (const { resolve } of waiting.splice(0, count)) resolve(error);
  }

  readonly #send = (specs: string[], call?: Call): Promise<Answer[]> => {
    const spec = specs.length === 1 ? specs[0] : undefined;
    const body = (some: string[]): string =>
      `{"tasks":[${some.join()}]${this.#transport.itemErrors ? ',"itemErrors":true' : ""}${this.#end}`;
    return this.#transport.batch(this.#path, specs, body, { ...call, spec });
  };
}
