// Turns methods of providers into handlers.
import { Inject, Injectable } from "@nestjs/common";
import { ContextIdFactory, ModuleRef, ModulesContainer } from "@nestjs/core";
import type { BatchFunction, BatchOptions } from "../batch-handler.js";
import type { HandlerJob } from "../job.js";
import * as r from "../rules.js";
import type { InputOf, OutputOf, Schema } from "../schema.js";
import { defined, type Handler, type HandlerOptions, type Task } from "../task.js";

// The marks are on the prototype, so other decorators may replace the method.
const MARKS = Symbol.for("switchyard.handles");

type Mark = { method: string | symbol; task: Task; options: HandlerOptions; batch?: BatchOptions };
type Marked = { [MARKS]?: Mark[] };
type Provider = Record<string | symbol, (input: unknown, job: unknown) => unknown>;

/** Makes a method of a provider the handler of a task. In a request-scoped provider, REQUEST is the Job. */
export function Handles<I extends Schema, O extends Schema>(
  task: Task<I, O>,
  options: HandlerOptions = {},
): <Method extends (input: OutputOf<I>, job: HandlerJob<InputOf<I>>) => InputOf<O> | PromiseLike<InputOf<O>>>(
  prototype: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void {
  return decorator({ task, options });
}

/** Makes a method of a provider the batch handler of a task. In a request-scoped provider, REQUEST is the items. */
export function HandlesBatch<I extends Schema, O extends Schema>(
  task: Task<I, O>,
  options: BatchOptions = {},
): <Method extends BatchFunction<OutputOf<I>, InputOf<O>>>(
  prototype: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void {
  return decorator({ task, options: {}, batch: r.object(options) });
}

function decorator(declared: Omit<Mark, "method">): (prototype: object, method: string | symbol) => void {
  const { kind } = defined(declared.task);
  return (prototype: Marked, method) => {
    r.expect(typeof prototype === "object", "@Handles on a method that is not static", prototype);
    const others = prototype[MARKS]?.filter((mark) => mark.method !== method || mark.task.kind !== kind) ?? [];
    prototype[MARKS] = [...others, { method, ...declared }];
  };
}

/** Finds the methods with `@Handles` or `@HandlesBatch`. In a test: `yard.drain(app.get(TaskHandlers).all())`. */
@Injectable()
export class TaskHandlers {
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  /** Returns the handlers that the application's providers and controllers declare. */
  all(): Handler[] {
    const handlers: Handler[] = [];
    const seen = new Set<unknown>();
    for (const module of this.modules.values()) {
      const injector = module.getProviderByKey<ModuleRef>(ModuleRef).instance;
      for (const wrapper of [...module.providers.values(), ...module.controllers.values()]) {
        // For a request-scoped class, this is a placeholder with its prototype.
        const instance: unknown = wrapper.instance;
        if (!instance || wrapper.isAlias || seen.has(instance)) continue;
        seen.add(instance);
        const single = wrapper.isDependencyTreeStatic() && !wrapper.isTransient;
        for (const { method, task, options, batch } of (Object.getPrototypeOf(instance) as Marked | null)?.[MARKS] ??
          []) {
          const run = async (input: unknown, job: unknown): Promise<unknown> => {
            const provider = single
              ? (instance as Provider)
              : await scoped(injector, wrapper.token, batch ? input : job);
            return (provider[method] as Provider[string])(input, job);
          };
          handlers.push(batch ? task.handleBatch(batch, run as BatchFunction) : task.handle(run, options));
        }
      }
    }
    return handlers;
  }
}

function scoped(injector: ModuleRef, token: Parameters<ModuleRef["resolve"]>[0], request: unknown): Promise<Provider> {
  const context = ContextIdFactory.create();
  injector.registerRequestByContextId(request, context);
  return injector.resolve(token, context);
}
