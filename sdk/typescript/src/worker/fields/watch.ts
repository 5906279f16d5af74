// A copy of a stored value that notes how a schema reads it. Standard Schemas do not tell which fields they know.
import { isPlain } from "../../losses.js";

/** The language and the libraries look for these in any object. */
const ALWAYS_ASKED = new Set(["then", "toJSON", "constructor"]);
const IDENTIFIER = /^[\p{L}_$][\p{L}\p{N}_$]{0,63}$/u;

/** It watches one object or list. */
export class Watch {
  /** What to give to the schema. */
  readonly copy: object;
  /** The keys that were read. Those of objects and lists have a Watch of their own. */
  readonly read = new Map<string, Watch | undefined>();
  /** The keys that were asked for before any were listed. They come from the code, unlike those of a map. */
  readonly asked = new Set<string>();
  listed = false;

  constructor(readonly value: Record<string, unknown>) {
    // A getter also works in a clone that keeps descriptors, and a proxy also sees the keys that are absent.
    const fields = Array.isArray(value) ? [] : {};
    for (const key of Object.keys(value)) {
      Object.defineProperty(fields, key, {
        enumerable: true,
        configurable: true,
        get: () => this.get(key),
        set(this: object, part: unknown) {
          Object.defineProperty(this, key, { value: part, writable: true });
        },
      });
    }
    this.copy = new Proxy(fields, {
      get: (target, key): unknown => Reflect.get(target, this.ask(key)),
      has: (target, key) => Reflect.has(target, this.ask(key)),
      ownKeys: (target) => {
        this.listed = true;
        return Reflect.ownKeys(target);
      },
    });
  }

  /** Returns a key as a message may show it. Those of maps are data. */
  nameOf(key: string): string {
    const isField = this.asked.has(key) || !this.read.has(key);
    return isField && IDENTIFIER.test(key) ? key : "*";
  }

  private ask(key: string | symbol): string | symbol {
    if (!this.listed && typeof key === "string" && !ALWAYS_ASKED.has(key)) this.asked.add(key);
    return key;
  }

  private get(key: string): unknown {
    const part = this.value[key];
    if (!this.read.has(key)) this.read.set(key, isPlain(part) ? new Watch(part) : undefined);
    return this.read.get(key)?.copy ?? part;
  }
}
