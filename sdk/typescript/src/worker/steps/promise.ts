// A promise that knows whether anything still waits for it. JavaScript does not cancel the losers of a race, but its
// specification shows enough:
// - `await` reads a promise's `constructor`, and does not call its `then`.
// - A combinator such as Promise.race does both. It gives all members the same built-in function for settling its result.
import { Suspended } from "../../steps/errors.js";

type Callback<T, R> = ((value: T) => R | PromiseLike<R>) | null;

/** The member that has called a combinator's function first. */
const winners = new WeakMap<object, object>();

const isBuiltIn = (callback: unknown): callback is (value: unknown) => never =>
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
  /** The two functions of each combinator that it is a member of. */
  readonly #combinators: object[][] = [];
  readonly #derived: StepPromise<unknown>[] = [];
  #reads = 0;
  #internal = false;

  /** `used` is called whenever something begins to wait for it, or for a promise that is derived from it. */
  constructor(executor: (resolve: (value: T) => void, reject: (error: unknown) => void) => void, used: () => void) {
    super(executor);
    this.#used = used;
  }

  /** Something waits for it, or has got its value. */
  get awaited(): boolean {
    if (this.#reads > this.#combinators.length) return true;
    const mayWin = (callback: object): boolean => (winners.get(callback) ?? this) === this;
    return !!(this.#combinators.findLast((pair) => pair.every(mayWin)) ?? this.#derived.findLast(({ lost }) => !lost));
  }

  /** Only combinators have waited for it, and all have ended without it. */
  get lost(): boolean {
    return this.#combinators.length + this.#derived.length > 0 && !this.awaited;
  }

  /** The program has passed a function of its own to `then`. */
  get hasCallbacks(): boolean {
    return this.#derived.length > 0;
  }

  /** Keeps a rejection from being reported as unhandled. */
  silence(): void {
    void this.#subscribe(undefined, ignore);
  }

  override then<A = T, B = never>(fulfilled?: Callback<T, A>, rejected?: Callback<unknown, B>): Promise<A | B> {
    this.#used();
    if (!isBuiltIn(fulfilled) || !isBuiltIn(rejected)) return this.#derive(this.#subscribe(fulfilled, rejected));
    this.#combinators.push([fulfilled, rejected]);
    return this.#subscribe(this.#claiming(fulfilled), this.#claiming(rejected));
  }

  #claiming(callback: (value: unknown) => never): (value: unknown) => never {
    return (value) => {
      if (!winners.has(callback)) winners.set(callback, this);
      return callback(value);
    };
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
