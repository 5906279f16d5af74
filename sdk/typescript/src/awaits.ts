// Waits for tasks share long polls, so thousands of them need few connections.
import { ServerError } from "./errors.js";
import { seconds } from "./rules.js";
import { now } from "./retries.js";
import { type Answer, MAX_ITEMS, own, retryable, type Transport } from "./transport.js";
import type * as wire from "./wire.js";

const FIRST_WAIT = 2000;
export const LONG_WAIT = 20_000;
/** From so many polls on, they are short, and take the newcomers along when they start again. */
const LONG_POLLS = 32;
const SHORT_WAIT = 250;
/** A wait outlasts restarts and failovers, but not an outage that is longer than this. */
export const OUTAGE = 60_000;

export interface Awaited {
  id: string;
  key: string;
  progressAfter?: string;
}

interface Waiter {
  task: Awaited;
  since: number;
  /** It is gone once the caller has an answer or has given up. */
  settle: ((answer: wire.Item | Error) => void) | undefined;
  /** Tells its poll that the caller has given up. */
  leave?: () => void;
}

const listening = new WeakMap<AbortSignal, Set<() => void>>();

const abortAll = ({ target }: Event): void => listening.get(target as AbortSignal)?.forEach((abort) => abort());

/** Waits share one listener, since Node.js takes more than ten for a leak. */
function listen(signal: AbortSignal, abort: () => void, on: boolean): void {
  const all = listening.get(signal) ?? new Set();
  listening.set(signal, all);
  all[on ? "add" : "delete"](abort);
  if (all.size) signal.addEventListener("abort", abortAll);
  else signal.removeEventListener("abort", abortAll);
}

/** The waits for the tasks of one queue. They end when a task is done, or with `progress` has some. */
export class Awaits {
  readonly #transport: Transport;
  readonly #progress: boolean;
  readonly #shared: boolean;
  readonly #idle: () => void;
  readonly #path: string;
  readonly #waiting: Waiter[] = [];
  #polls = 0;
  #starting = false;

  constructor(transport: Transport, queue: string, progress: boolean, shared: boolean, idle: () => void) {
    this.#transport = transport;
    this.#progress = progress;
    this.#shared = shared;
    this.#idle = idle;
    this.#path = transport.path(queue, "/tasks:await");
  }

  async wait(task: Awaited, signals: AbortSignal[]): Promise<wire.Item> {
    for (const signal of signals) signal.throwIfAborted();
    const answer = await new Promise<wire.Item | Error>((resolve) => {
      const abort = (): void => {
        waiter.settle?.({});
        waiter.leave?.();
      };
      const waiter: Waiter = {
        task,
        since: now(),
        settle: (answer) => {
          waiter.settle = undefined;
          for (const signal of signals) listen(signal, abort, false);
          resolve(answer);
        },
      };
      for (const signal of signals) listen(signal, abort, true);
      this.#waiting.push(waiter);
      this.#start();
    });
    if (answer instanceof Error) throw answer instanceof ServerError ? own(answer) : answer;
    if (!answer.task) for (const signal of signals) signal.throwIfAborted();
    return answer;
  }

  /** Returns what is known of a task now. */
  async look(task: Awaited): Promise<wire.Item> {
    const [answer] = await this.#transport.batch(this.#path, [task], (tasks) => ({ tasks, wait: "0s" }), {
      deadline: now() + 1000,
    });
    if (!this.#polls) this.#idle();
    if (answer instanceof ServerError) throw answer;
    return answer as wire.Item;
  }

  #start(): void {
    if (this.#starting || (this.#shared && this.#polls >= LONG_POLLS && this.#waiting.length < MAX_ITEMS)) return;
    this.#starting = true;
    this.#polls++;
    void Promise.resolve().then(() => {
      this.#starting = false;
      void this.#serve();
    });
  }

  async #serve(): Promise<void> {
    // Without `shared`, a poll has only the waits of the turn that started it.
    for (let mine: Waiter[] = [], first = true; ; first = false) {
      mine = mine.filter((waiter) => waiter.settle);
      if (first || this.#shared) mine.push(...this.#waiting.splice(0, MAX_ITEMS - mine.length));
      if (this.#waiting.length) this.#start();
      if (!mine.length) break;
      await this.#poll(mine.filter((waiter) => waiter.settle));
    }
    this.#polls--;
    if (!this.#polls) this.#idle();
  }

  async #poll(waiters: Waiter[]): Promise<void> {
    let left = waiters.length;
    if (!left) return;
    // A poll that nobody waits for would keep the process alive.
    const controller = new AbortController();
    for (const waiter of waiters)
      waiter.leave = () => {
        left--;
        if (!left) controller.abort();
      };
    // Only its timeout ends a poll whose connection has silently died. So polls grow with the time already waited.
    const waited = Math.round(now() - (waiters.at(-1) as Waiter).since);
    const crowded = this.#shared && this.#polls >= LONG_POLLS;
    const wait = crowded ? SHORT_WAIT : Math.min(Math.max(waited, FIRST_WAIT), LONG_WAIT);
    let answers: Answer[];
    try {
      answers = await this.#transport.batch(
        this.#path,
        waiters.map(({ task }) => task),
        (tasks) => ({ tasks, wait: seconds(wait), withProgress: this.#progress }),
        { wait, deadline: now() + wait + 2000, signal: controller.signal },
      );
    } catch (error) {
      for (const { settle } of waiters) settle?.(error as Error);
      return;
    }
    waiters.forEach((waiter, i) => {
      const answer = answers[i] as Answer;
      if (this.#over(waiter, answer)) waiter.settle?.(answer);
    });
  }

  #over({ task, since }: Waiter, answer: Answer): boolean {
    if (answer instanceof ServerError) {
      // A client that has had no answer lately still tries for as long as with any other call.
      const { reachedAt, settings } = this.#transport;
      return !retryable(answer) || now() > Math.max(reachedAt + OUTAGE, since + settings.requestTimeout);
    }
    const updatedAt = this.#progress ? answer.task?.progress?.updatedAt : undefined;
    return !!answer.done || (!!updatedAt && updatedAt !== task.progressAfter);
  }
}
