// What the calls of one client share.
import { Adds } from "./adds.js";
import { Awaits } from "./awaits.js";
import { builtin, canShare, fetchSender, isNode, nodeSender } from "./platform.js";
import { type ConnectionOptions, type Settings, strictByDefault } from "./settings.js";
import type { Prepared } from "./task.js";
import type { TaskHandle } from "./handle.js";
import { Transport } from "./transport.js";
import { report } from "./warnings.js";

export class Connection {
  readonly transport: Transport;
  /** For clients that do not say. */
  strict = strictByDefault();
  /** A test server listens here. */
  added?: (task: Prepared, handle: TaskHandle) => void;
  readonly #shared = canShare();
  readonly #adders = new Map<string, Adds>();
  readonly #awaiters = new Map<string, Awaits>();

  constructor(settings: Settings, { fetch, token }: ConnectionOptions = {}) {
    const send = isNode() && !fetch ? nodeSender(settings, builtin, report) : fetchSender(settings, fetch);
    this.transport = new Transport(settings, send, builtin, report, token);
  }

  get namespace(): string {
    return this.transport.settings.namespace;
  }

  /** Only callers with the same `token` share requests. */
  adds(queue: string, sticky: string, token = ""): Adds {
    hooks.adding?.(queue);
    return cached(
      this.#adders,
      `${queue}/${sticky}/${token}`,
      (idle) => new Adds(this.transport, queue, sticky, this.#shared, idle),
    );
  }

  awaits(queue: string, progress: boolean, token = ""): Awaits {
    const create = (idle: () => void): Awaits => new Awaits(this.transport, queue, progress, this.#shared, idle);
    return cached(this.#awaiters, `${queue}/${progress}/${token}`, create);
  }
}

/** Keeps a value until it is idle, since a program may use any number of queues. */
function cached<T>(values: Map<string, T>, name: string, create: (idle: () => void) => T): T {
  let value = values.get(name);
  if (!value) {
    value = create(() => {
      if (values.get(name) === value) values.delete(name);
    });
    values.set(name, value);
  }
  return value;
}

/** A running handler. */
export interface Caller {
  /** Runs around each of its waits for a task. A wait is `limited` if it has a timeout. */
  waits<T>(
    wait: () => Promise<T>,
    task: { queue: string; limited: boolean; isDone: () => Promise<unknown> },
  ): Promise<T>;
}

interface Hooks {
  adding?: (queue: string) => void;
  callers?: Caller;
}

/** A worker listens here, in whichever module format a client was loaded. */
export const hooks = ((globalThis as Record<symbol, Hooks | undefined>)[Symbol.for("switchyard.hooks")] ??= {});

const OVERRIDES = Symbol.for("switchyard.testServers");

/** The connections of the open test servers. Every client uses the last, in whichever module format it was loaded. */
export function overrides(): Connection[] {
  return ((globalThis as { [OVERRIDES]?: Connection[] })[OVERRIDES] ??= []);
}
