// The asynchronous context of handlers.
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { type Caller, hooks } from "../connection.js";

/** So many handlers within a second make tracking too dear. */
const BUSY = 1000;

interface Listener {
  /** The handlers that are running now are not tracked. */
  lose(): void;
  /** A wait belongs to no tracked handler. */
  stray(queue: string, wait: Promise<unknown>): void;
}

/**
 * Tells which handler waits for a task. Before Node.js 24 that slows every promise, by a quarter of an empty task's cost.
 * So a busy process in which nothing has ever waited stops tracking until something does.
 */
class Callers {
  readonly listeners = new Set<Listener>();
  private readonly storage = new AsyncLocalStorage<Caller>();
  private state: "trying" | "off" | "on" = "trying";
  private runs = 0;
  private countedAt = -Infinity;

  run<T>(caller: Caller, action: () => T): T {
    if (this.state === "trying" && this.runs++ % BUSY === 0) {
      const now = performance.now();
      if (now < this.countedAt + 1000) {
        this.state = "off";
        this.storage.disable();
      }
      this.countedAt = now;
    }
    return this.state === "off" ? action() : this.storage.run(caller, action);
  }

  /** Tracks all handlers from now on. */
  track(): void {
    if (this.state === "off") for (const listener of this.listeners) listener.lose();
    this.state = "on";
  }

  readonly waits: Caller["waits"] = (begin, task) => {
    const caller = this.storage.getStore();
    this.track();
    if (caller) return caller.waits(begin, task);
    const wait = begin();
    for (const listener of this.listeners) listener.stray(task.queue, wait);
    return wait;
  };
}

export const callers = (hooks.callers ??= new Callers()) as Callers;

/** Runs an action whose waits count for no handler. */
export function asNobody<T>(action: () => T): T {
  callers.track();
  return callers.run({ waits: (wait) => wait() }, action);
}

/** The context in which it was made. Each handler gets a copy, so that `enterWith` in one reaches no other. */
export class Origin {
  private readonly resource = new AsyncResource("SwitchyardWorker");

  run<T>(caller: Caller, action: () => T): T {
    const copy = this.resource.runInAsyncScope(() => new AsyncResource("SwitchyardJob"));
    return copy.runInAsyncScope(() => callers.run(caller, action));
  }
}
