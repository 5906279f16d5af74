// Leads from the names in a handler to the entries of its journal, which differ once a step was renamed. It does no I/O.
import { InvalidInput } from "../../errors.js";
import * as r from "../../rules.js";
import { MAX_NAME } from "./errors.js";
import type { Journal } from "./journal.js";

export interface StepName {
  /** What the handler calls it. */
  given: string;
  /** What its entry is called, or will be. */
  recorded: string;
  /** What its idempotency key and its address are made of. It is the same for the code before and after a renaming. */
  identity: string;
}

/** The server checks names too, but only after the function has run. */
export function checkName(name: unknown): string {
  const valid = /^\P{Cc}+$/u.test(r.text(name)) && Buffer.byteLength(name as string) <= MAX_NAME;
  r.expect(valid, `a name of 1 to ${MAX_NAME} bytes without control characters`, name);
  return name as string;
}

export class Names {
  private readonly formerNames = new Map<string, string>();
  /** Both names of each declaration. */
  private readonly declared = new Set<string>();
  private readonly used = new Set<string>();
  /** The given name of the call that has taken each entry and identity. */
  private readonly taken = new Map<string, string>();

  constructor(
    private readonly journal: Journal,
    /** The server has the feature "renamed_steps". */
    private readonly storesFormerNames: boolean,
  ) {}

  declare(name: string, former: string): void {
    if (this.formerNames.get(name) === former) return;
    if (name === former) throw new InvalidInput("its former name must be another one");
    for (const one of [name, former]) {
      const quoted = JSON.stringify(one);
      if (this.declared.has(one)) {
        throw new InvalidInput(`${quoted} is in another call of renamed; declare a step once, with its first name`);
      }
      if (this.used.has(one)) throw new InvalidInput(`renamed must come before the first use of ${quoted}`);
    }
    this.formerNames.set(name, former);
    this.declared.add(name).add(former);
  }

  resolve(given: string): StepName {
    const { journal } = this;
    const former = this.formerNames.get(given) ?? given;
    const step = journal.step(given) ?? journal.step(former) ?? journal.formerly(former);
    this.used.add(given);
    if (step) return { given, recorded: step.name, identity: step.formerName || step.name };
    return { given, recorded: this.storesFormerNames ? given : former, identity: former };
  }

  /** Returns the names of the renamed waits for signals that are recorded under their former names. */
  newNamesOfWaits(): string[] {
    const renamed = [...this.formerNames].filter(([, old]) => this.journal.step(old)?.type === "STEP_TYPE_RECEIVE");
    return renamed.map(([name]) => name);
  }

  /** Like `resolve`, for a call. No other call can have its entry or its identity. */
  take(given: string): StepName {
    const name = this.resolve(checkName(given));
    const other = this.taken.get(name.recorded) ?? this.taken.get(name.identity);
    if (other === given) throw new InvalidInput("the name is used twice; in a loop, put an index into it");
    if (other)
      throw new InvalidInput(`the name is used twice, since a renaming joins it with ${JSON.stringify(other)}`);
    this.taken.set(name.recorded, given).set(name.identity, given);
    return name;
  }
}
