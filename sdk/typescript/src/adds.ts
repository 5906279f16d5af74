// Concurrent adds share requests.
import { type Answer, fitting, retryable, type Transport } from "./transport.js";

const MAX_REQUESTS = 2;

interface Waiter {
  spec: string;
  /** Its time counts from the call, however long it waits behind others. */
  deadline: number;
  resolve: (answer: Answer) => void;
  reject: (error: unknown) => void;
}

/** The adds to one queue, or to the sticky queue of one worker. */
export class Adds {
  readonly #transport: Transport;
  readonly #shared: boolean;
  readonly #idle: () => void;
  readonly #path: string;
  readonly #end: string;
  readonly #waiting: Waiter[] = [];
  #senders = 0;
  #starting = false;

  /** Without `shared`, only adds of the same turn of the event loop share a request. */
  constructor(transport: Transport, queue: string, stickyWorker: string, shared: boolean, idle: () => void) {
    this.#transport = transport;
    this.#shared = shared;
    this.#idle = idle;
    this.#path = transport.path(queue, "/tasks:add");
    this.#end = stickyWorker ? `],"stickyWorker":${JSON.stringify(stickyWorker)}}` : "]}";
  }

  add(spec: string): Promise<Answer> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ spec, deadline: this.#transport.deadline(), resolve, reject });
      if (this.#starting || (this.#shared && this.#senders >= MAX_REQUESTS)) return;
      this.#starting = true;
      this.#senders++;
      void Promise.resolve().then(() => this.#drain()); // Fake timers can replace queueMicrotask.
    });
  }

  /** Adds tasks in their order. Once the server is away, the rest are not tried. */
  async addMany(specs: string[]): Promise<Answer[]> {
    const answers: Answer[] = [];
    while (answers.length < specs.length) {
      const last = answers.at(-1);
      const some = specs.slice(answers.length, answers.length + fitting(specs, (spec) => spec.length, answers.length));
      answers.push(...(retryable(last) ? some.map(() => last) : await this.#send(some)));
    }
    if (!this.#senders) this.#idle();
    return answers;
  }

  async #drain(): Promise<void> {
    this.#starting = false;
    const waiting = this.#shared ? this.#waiting : this.#waiting.splice(0);
    while (waiting.length) {
      const taken = waiting.splice(
        0,
        fitting(waiting, ({ spec }) => spec.length),
      );
      try {
        const answers = await this.#send(taken.map(({ spec }) => spec));
        taken.forEach(({ resolve }, i) => resolve(answers[i] as Answer));
        const error = answers.at(-1);
        if (retryable(error)) this.#expire(waiting, error);
      } catch (error) {
        for (const { reject } of taken) reject(error);
      }
    }
    if (!--this.#senders) this.#idle();
  }

  /** In an outage, those who have waited long enough fail without a try of their own. */
  #expire(waiting: Waiter[], error: Answer): void {
    const time = performance.now();
    const count = waiting.findLastIndex(({ deadline }) => deadline <= time) + 1;
    for (const { resolve } of waiting.splice(0, count)) resolve(error);
  }

  #send(specs: string[]): Promise<Answer[]> {
    const spec = specs.length === 1 ? specs[0] : undefined;
    return this.#transport.batch(this.#path, specs, (some) => `{"tasks":[${some.join()}${this.#end}`, { spec });
  }
}
