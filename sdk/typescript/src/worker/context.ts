// The asynchronous context of handlers.
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { type Caller, hooks } from "../connection.js";

/** Tells which handler waits for a task. */
class Callers {
  private readonly storage = new AsyncLocalStorage<Caller>();

  run<T>(caller: Caller, action: () => T): T {
    return this.storage.run(caller, action);
  }

  readonly waits: Caller["waits"] = (begin, task) => {
    const caller = this.storage.getStore();
    return caller ? caller.waits(begin, task) : begin();
  };
}

const callers = (hooks.callers ??= new Callers()) as Callers;

/** Runs an action whose waits count for no handler. */
export function asNobody<T>(action: () => T): T {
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
