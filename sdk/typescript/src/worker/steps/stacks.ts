// Reads from V8's stack traces what promises do not tell. Another engine yields no frames, and nothing is concluded.

const MAX_FRAMES = 64;

/** The frames below the call of a function. */
function framesBelow(callee: (...args: never[]) => unknown, limit: number): NodeJS.CallSite[] {
  const prepare: unknown = Reflect.get(Error, "prepareStackTrace");
  const { stackTraceLimit } = Error;
  const holder: { stack?: unknown } = {};
  try {
    Reflect.set(Error, "prepareStackTrace", (_: unknown, frames: unknown) => frames);
    Reflect.set(Error, "stackTraceLimit", limit);
    Error.captureStackTrace(holder, callee);
    return Array.isArray(holder.stack) ? (holder.stack as NodeJS.CallSite[]) : [];
  } finally {
    Reflect.set(Error, "prepareStackTrace", prepare);
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  }
}

/** Returns the name of the built-in function that has called a function, if one has. */
export function builtInCaller(callee: (...args: never[]) => unknown): string | undefined {
  const [frame] = framesBelow(callee, 1);
  if (!frame || frame.isAsync() || frame.getFileName()) return undefined;
  return frame.getFunctionName() ?? undefined;
}

/**
 * The `resolve` function of a promise. What Promise.all or allSettled give to a member is none: V8 crashes if a stack
 * trace leads to such a function after its call.
 */
export type Resolver = (value: never) => unknown;

/**
 * Returns the async functions that wait for the promise of a resolver, the innermost first, without calling it. The chain
 * ends at a promise that has settled, such as a race that is over, or that has had several waiters.
 */
export function waitersOf(resolver: Resolver): Promise<NodeJS.CallSite[]> {
  return new Promise((resolve) => {
    const capture = (): Promise<never> => {
      resolve(framesBelow(capture, MAX_FRAMES).filter((frame) => frame.isAsync()));
      return new Promise(() => undefined);
    };
    void Promise.resolve().then(capture).then(resolver);
  });
}
