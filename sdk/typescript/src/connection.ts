// What the calls of one client share.
import { Adds } from "./adds.js";
import { Awaits } from "./awaits.js";
import { builtin, canShare, fetchSender, isNode, nodeSender } from "./platform.js";
import type { ConnectionOptions, Settings } from "./settings.js";
import type { Prepared } from "./task.js";
import type { TaskHandle } from "./handle.js";
import { Transport } from "./transport.js";

export class Connection {
  readonly transport: Transport;
  /** A test server listens here. */
  added?: (task: Prepared, handle: TaskHandle) => void;
  /** A test server returns an error here if the caller would wait for itself. */
  deadlock?: () => Error | undefined;
  private readonly shared = canShare();
  private readonly adders = new Map<string, Adds>();
  private readonly awaiters = new Map<string, Awaits>();

  constructor(settings: Settings, { fetch, token }: ConnectionOptions = {}) {
    const send = isNode() && !fetch ? nodeSender(settings, builtin) : fetchSender(settings, fetch);
    this.transport = new Transport(settings, send, builtin, token);
  }

  adds(queue: string, sticky: string): Adds {
    hooks.adding?.(queue);
    return cached(
      this.adders,
      `${queue}/${sticky}`,
      (idle) => new Adds(this.transport, queue, sticky, this.shared, idle),
    );
  }

  awaits(queue: string, progress: boolean): Awaits {
    const create = (idle: () => void): Awaits => new Awaits(this.transport, queue, progress, this.shared, idle);
    return cached(this.awaiters, `${queue}/${progress}`, create);
  }
}

/** Keeps a value until it is idle, since a program may use any number of queues. */
function cached<T>(values: Map<string, T>, name: string, create: (idle: () => void) => T): T {
  let value = values.get(name);
  if (!value) values.set(name, (value = create(() => values.get(name) === value && values.delete(name))));
  return value;
}

/** A child process of a worker listens here, in whichever module format a client was loaded. */
export const hooks = ((globalThis as Record<symbol, { adding?: (queue: string) => void } | undefined>)[
  Symbol.for("switchyard.hooks")
] ??= {});

const OVERRIDES = Symbol.for("switchyard.testServers");

/** The connections of the open test servers. Every client uses the last, in whichever module format it was loaded. */
export function overrides(): Connection[] {
  return ((globalThis as { [OVERRIDES]?: Connection[] })[OVERRIDES] ??= []);
}
