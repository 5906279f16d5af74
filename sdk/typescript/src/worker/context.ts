// The asynchronous context of handlers.
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { type Caller, hooks } from "../connection.js";

/** Tells which handler the current code belongs to. */
export const callers = (hooks.callers ??= new AsyncLocalStorage<Caller>()) as AsyncLocalStorage<Caller | undefined>;

/** The context in which it was made. Each handler gets a copy, so that `enterWith` in one reaches no other. */
export class Origin {
  private readonly resource = new AsyncResource("SwitchyardWorker");

  run<T>(caller: Caller, action: () => T): T {
    const copy = this.resource.runInAsyncScope(() => new AsyncResource("SwitchyardJob"));
    return copy.runInAsyncScope(() => callers.run(caller, action));
  }
}
