// Runs the worker for as long as the application lives.
import { Inject, Injectable, Logger, Module, type OnApplicationBootstrap, type OnModuleDestroy } from "@nestjs/common";
import { ModulesContainer } from "@nestjs/core";
import { Client } from "../client.js";
import { InvalidInput, messageOf } from "../errors.js";
import { isWorkerChild, Worker } from "../worker/index.js";
import { TaskHandlers } from "./handlers.js";
import { SWITCHYARD_OPTIONS, type SwitchyardOptions } from "./options.js";

@Injectable()
export class Runner implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger("Switchyard");
  private readonly stop = new AbortController();
  private worker: Worker | undefined;
  private running: Promise<void> | undefined;

  constructor(
    @Inject(SWITCHYARD_OPTIONS) private readonly options: SwitchyardOptions,
    @Inject(Client) private readonly client: Client,
    @Inject(TaskHandlers) private readonly handlers: TaskHandlers,
    @Inject(ModulesContainer) modules: ModulesContainer,
  ) {
    // Nest starts the modules that are farthest from the root first, and destroys them last. It counts global ones as
    // farthest. Handlers may use any provider, so this module must start last and be destroyed first.
    for (const module of modules.values()) {
      if (!module.providers.has(Runner)) continue;
      module.distance = -1;
      // Nest 12.9 sorts by this first. It assigns it later, to global modules and to those that they inject from.
      Object.defineProperty(module, "hooksPriority", { configurable: true, get: () => -1, set: () => undefined });
    }
  }

  onApplicationBootstrap(): void {
    if (!this.options.worker) return;
    const { logger } = this;
    const { handlers = [], ...rest } = this.options.worker;
    const all = [...this.handlers.all(), ...handlers];
    if (!all.length) throw new InvalidInput("the worker needs a method with @Handles, in a class among `providers`");
    const worker = new Worker(this.client, {
      logger: {
        info: (line) => logger.log(line),
        warn: (line) => logger.warn(line),
        error: (line) => logger.error(line),
      },
      ...rest,
      handlers: all,
    });
    this.worker = worker;
    this.running = this.run(worker);
  }

  get alive(): boolean {
    return this.worker?.alive ?? !this.options.worker;
  }

  async onModuleDestroy(): Promise<void> {
    this.stop.abort();
    await this.running;
  }

  private async run(worker: Worker): Promise<void> {
    const { signal } = this.stop;
    try {
      await worker.run({ signal });
      // The parent has dismissed this child, whose shutdown hooks should run before it is killed.
      if (isWorkerChild && !signal.aborted) signalSelf();
    } catch (error) {
      this.logger.error(`the worker has failed: ${messageOf(error)}`);
      // Nothing waits for this, since it may close the application.
      if (!signal.aborted) void this.fail(error);
    }
  }

  private async fail(error: unknown): Promise<void> {
    try {
      await (this.options.onWorkerError ?? terminate)(error);
    } catch (cause) {
      this.logger.error(`onWorkerError has failed: ${messageOf(cause)}`);
      terminate();
    }
  }
}

/** For a liveness probe. */
@Injectable()
export class WorkerHealth {
  constructor(@Inject(Runner) private readonly runner: { readonly alive: boolean }) {}

  /** As `Worker.alive`. It is true in an application that only adds tasks. */
  get alive(): boolean {
    return this.runner.alive;
  }
}

/** Nest 10 destroys modules in the order of their start, so this one stops the worker from the other end. */
@Module({})
export class EarlyStop implements OnModuleDestroy {
  constructor(
    @Inject(Runner) private readonly runner: Runner,
    @Inject(ModulesContainer) modules: ModulesContainer,
  ) {
    for (const module of modules.values()) if (module.metatype === EarlyStop) module.distance = Infinity;
  }

  onModuleDestroy(): Promise<void> {
    return this.runner.onModuleDestroy();
  }
}

/** An application without its worker must not look healthy. The signal lets its shutdown hooks run. */
function terminate(): void {
  process.exitCode = 1;
  // The first process of a container ignores signals that it has no listener for.
  if (!process.listenerCount("SIGTERM")) process.exit();
  signalSelf();
}

/** A signal that is on its way does not keep a process alive, but a timer does. */
function signalSelf(): void {
  const timer = setTimeout(() => undefined, 10_000);
  process.once("SIGTERM", () => clearTimeout(timer));
  process.kill(process.pid, "SIGTERM");
}
