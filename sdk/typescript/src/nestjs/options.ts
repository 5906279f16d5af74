import type { FactoryProvider, ModuleMetadata } from "@nestjs/common";
import type { ClientOptions } from "../client.js";
import type { WorkerOptions } from "../worker/options.js";

/** The token of the options. A test that drains can override it with `{}`, so that no worker starts. */
export const SWITCHYARD_OPTIONS = Symbol.for("switchyard.options");

export interface SwitchyardOptions extends ClientOptions {
  /** Without it, the application only adds tasks. Its `handlers` join those of `@Handles`. */
  worker?: Partial<WorkerOptions>;
  /** Runs when the worker has failed for good and the error is logged. By default the application shuts down. */
  onWorkerError?: (error: unknown) => unknown;
}

export type SwitchyardAsyncOptions = Pick<ModuleMetadata, "imports"> &
  Pick<FactoryProvider<SwitchyardOptions>, "inject" | "useFactory">;
