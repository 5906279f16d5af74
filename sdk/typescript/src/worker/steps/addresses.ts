// Makes the addresses of waits, and refuses those that no answer could reach. It does no I/O.
import { InvalidInput } from "../../errors.js";
import type { Journal } from "./journal.js";
import type { StepName } from "./names.js";

const encode = (name: string): string => Buffer.from(name).toString("base64url");

function check(signal: string, awaited: readonly string[]): void {
  if (awaited.includes(signal)) return;
  if (!awaited.length) throw new InvalidInput("only a receive or a receiveAny has an address");
  const advice = `pass one of its signals, as in address(name, { signal: ${JSON.stringify(awaited[0])} })`;
  throw new InvalidInput(`it does not wait for the signal ${JSON.stringify(signal)} of its address; ${advice}`);
}

export class Addresses {
  /** For each identity, the signals of its addresses and those that its call waits for. */
  private readonly addressed = new Map<string, Set<string>>();
  private readonly awaited = new Map<string, readonly string[]>();

  constructor(private readonly journal: Journal) {}

  make(name: StepName, signal = name.identity): string {
    const { identity } = name;
    const awaited = this.awaited.get(identity);
    if (awaited) check(signal, awaited);
    else this.addressed.set(identity, (this.addressed.get(identity) ?? new Set<string>()).add(signal));
    const address = `${this.journal.key(name)}.${encode(identity)}`;
    return signal === identity ? address : `${address}.${encode(signal)}`;
  }

  /** Precedes the start of a call. */
  enter({ identity }: StepName, signals: readonly string[] = []): void {
    for (const signal of this.addressed.get(identity) ?? []) check(signal, signals);
    this.awaited.set(identity, signals);
  }
}
