// A promise that knows whether anything still waits for it. JavaScript does not cancel the losers of a race, but its
// specification shows enough:
// - `await` reads a promise's `constructor`, and does not call its `then`.
// - A combinator such as Promise.race does both. It gives all members the same built-in function for settling its result.
import { Suspended } from "../../steps/errors.js";
import { Combinator, type Settler } from "./combinator.js";
import { builtInCaller, type Resolver, waitersOf } from "./stacks.js";

type Callback<T, R> = ((value: T) => R | PromiseLike<R>) | null;

const isBuiltIn = (callback: unknown): callback is Settler =>
  typeof callback === "function" && !callback.name && /\[native code\]\s*\}$/.test(String(callback));

export const ignore = (): void => undefined;

export class StepPromise<T> extends Promise<T> {
  static {
    // With another constructor, combinators would wrap the promise, and hide their functions.
    void Object.defineProperty(this.prototype, "constructor", {
      get(this: object) {
        if (#reads in this) this.#read();
        return Promise;
      },
    });
  }

  readonly #used: () => void;
  readonly #resolver: Resolver;
  readonly #combinators: Combinator[] = [];
  readonly #derived: StepPromise<unknown>[] = [];
  #reads = 0;
  #internal = false;

  /** `used` is called whenever something begins to wait for it, or for a promise that is derived from it. */
  constructor(executor: (resolve: (value: T) => void, reject: (error: unknown) => void) => void, used: () => void) {
    let resolver!: Resolver;
    super((resolve, reject) => {
      resolver = resolve;
      executor(resolve, reject);
    });
    this.#resolver = resolver;
    this.#used = used;
  }

  /** Something waits for it, or has got its value. */
  get awaited(): boolean {
    if (this.#reads > this.#combinators.length) return true;
    return !!(
      this.#combinators.findLast((one) => !one.endedWithout(this)) ?? this.#derived.findLast(({ lost }) => !lost)
    );
  }

  /** Only combinators have waited for it, and all have ended without it. */
  get lost(): boolean {
    return this.#combinators.length + this.#derived.length > 0 && !this.awaited;
  }

  /** Its value, if it has one, has reached the program: by `await`, a function passed to `then`, or a combinator. */
  get taken(): boolean {
    if (this.#reads > this.#combinators.length || this.#derived.length) return true;
    return this.#combinators.some((one) => one.passedOn(this));
  }

  /** The races of this promise and of those that are derived from it. */
  get races(): Combinator[] {
    const races = this.#combinators.filter(({ isRace }) => isRace);
    for (const derived of this.#derived) races.push(...derived.races);
    return races;
  }

  /** Returns the longest chain of async functions that wait for it. */
  async waiters(): Promise<NodeJS.CallSite[]> {
    const chains = await Promise.all(this.#resolvers().map(waitersOf));
    return chains.reduce((longest, chain) => (chain.length > longest.length ? chain : longest));
  }

  /** Keeps a rejection from being reported as unhandled. */
  silence(): void {
    void this.#subscribe(undefined, ignore);
  }

  override then<A = T, B = never>(fulfilled?: Callback<T, A>, rejected?: Callback<unknown, B>): Promise<A | B> {
    this.#used();
    if (!isBuiltIn(fulfilled) || !isBuiltIn(rejected)) return this.#derive(this.#subscribe(fulfilled, rejected));
    // eslint-disable-next-line @typescript-eslint/unbound-method -- It only marks a place in the stack.
    const combinator = Combinator.join(fulfilled, rejected, () => builtInCaller(this.then));
    this.#combinators.push(combinator);
    return this.#subscribe(
      (value) => combinator.fulfil(this, fulfilled, value) as A,
      (error) => combinator.reject(this, rejected, error) as B,
    );
  }

  /** The built-in one would pass built-in functions to `then`, as a combinator does. */
  override finally(callback?: (() => void) | null): Promise<T> {
    this.#used();
    return this.#derive(this.#subscribe<T, never>().finally(callback));
  }

  #resolvers(): Resolver[] {
    const open = this.#combinators.flatMap(({ resolvers }) => resolvers);
    return [this.#resolver, ...open, ...this.#derived.flatMap((derived) => derived.#resolvers())];
  }

  #derive<R>(source: Promise<R>): Promise<R> {
    const derived = new StepPromise<R>((resolve, reject) => {
      source.then(resolve, (error: unknown) => {
        if (error instanceof Suspended) derived.silence();
        reject(error);
      });
    }, this.#used);
    this.#derived.push(derived);
    return derived;
  }

  /** The built-in `then` reads the constructor too. */
  #subscribe<A, B>(fulfilled?: Callback<T, A>, rejected?: Callback<unknown, B>): Promise<A | B> {
    this.#internal = true;
    const result = super.then(fulfilled, rejected);
    this.#internal = false;
    return result;
  }

  #read(): void {
    if (this.#internal) return;
    this.#reads++;
    this.#used();
  }
}
