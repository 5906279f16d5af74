import { type DynamicModule, Module } from "@nestjs/common";
import { Client } from "../client.js";
import * as r from "../rules.js";
import { TaskHandlers } from "./handlers.js";
import { SWITCHYARD_OPTIONS, type SwitchyardAsyncOptions, type SwitchyardOptions } from "./options.js";
import { EarlyStop, Runner, WorkerHealth } from "./runner.js";

/** Makes `Client` injectable in every module. For the worker to drain on SIGTERM, call `app.enableShutdownHooks()`. */
@Module({})
export class SwitchyardModule {
  /** Configures the module, and makes `Client` injectable everywhere. */
  static forRoot(options: SwitchyardOptions = {}): DynamicModule {
    return SwitchyardModule.forRootAsync({ useFactory: () => options });
  }

  /** Like `forRoot`, with options from a factory that can inject other providers. */
  static forRootAsync({ imports, inject, useFactory }: SwitchyardAsyncOptions): DynamicModule {
    r.callable(useFactory);
    return {
      module: SwitchyardModule,
      global: true,
      imports: [...(imports ?? []), EarlyStop],
      providers: [
        { provide: SWITCHYARD_OPTIONS, inject, useFactory },
        { provide: Client, inject: [SWITCHYARD_OPTIONS], useFactory: clientOf },
        TaskHandlers,
        Runner,
        WorkerHealth,
      ],
      exports: [Client, TaskHandlers, Runner, WorkerHealth],
    };
  }
}

function clientOf(options: SwitchyardOptions): Client {
  const { worker, onWorkerError, ...rest } = r.object(options);
  r.render({ worker, onWorkerError }, { worker: r.object, onWorkerError: r.callable });
  return new Client(rest);
}
