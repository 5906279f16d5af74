// Runs a program in one go and in memory, and chooses the events that end its waits.
import { createHash } from "node:crypto";
import { setImmediate as turn } from "node:timers/promises";
import { NotRetryable, type Prepared } from "@switchyard/sdk";
import { StepFailed } from "@switchyard/sdk/steps";
import type { Effects, Program, Random } from "./program.js";

/** With "answer", the name is an address. One that is `hasty` follows the event before it while no worker runs. */
export interface Signal {
  type: "signal" | "answer";
  name: string;
  value: number;
  late: boolean;
  hasty?: boolean;
}

export type Event =
  Signal | { type: "timeOut" } | { type: "send"; name: string; value: number } | { type: "children"; key: string };

class Continuation {
  constructor(readonly earlier: string[]) {}
}

interface Wait {
  timeout: number;
  signal?: string;
  address?: string;
  epoch: number;
  /** A signal has been sent for it. */
  signaled?: boolean;
  inbox?: string;
  children?: readonly Prepared[];
  /** The message that it has consumed. */
  message?: number;
  end(value?: unknown): void;
}

export class StandIn {
  readonly events: Event[] = [];
  readonly effects: Effects = {};
  private readonly waits = new Map<Promise<unknown>, Wait>();
  private readonly open = new Set<Wait>();
  private unread: { name: string; value: number }[] = [];
  private epoch = 0;
  /** The waits that the last event has found open, if the server alone can tell which it has ended. */
  private justOpen: Wait[] = [];

  constructor(
    private readonly taskId: string,
    private readonly random: Random,
    private readonly onlyReleasedCalls: boolean,
  ) {}

  async execute(program: Program, earlier: string[] = []): Promise<unknown> {
    let running = 0;
    let over = false;
    const ended = () => {
      running++;
      return turn().then(() => running--);
    };
    const result = program({ steps: this as never, effects: this.effects, earlier, starts: 0, passed: [], ended });
    void result.finally(() => (over = true));
    for (await turn(); !over; await turn()) if (!running && !this.sendLate()) this.happen();
    const outcome = await result;
    if (!(outcome instanceof Continuation)) return outcome;
    this.epoch++;
    return this.execute(program, outcome.earlier);
  }

  continueAsNew(earlier: string[]) {
    return new Continuation(earlier);
  }

  key(name: string): string {
    const hash = createHash("sha1")
      .update(this.taskId.replaceAll("-", ""), "hex")
      .update(`${this.epoch}:${name}`)
      .digest();
    hash[6] = (hash[6] & 0x0f) | 0x50;
    hash[8] = (hash[8] & 0x3f) | 0x80;
    return hash.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  async run(name: string, action: () => unknown, { maxAttempts = Infinity } = {}): Promise<unknown> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await action();
      } catch (error) {
        if (!(error instanceof NotRetryable) && attempt < maxAttempts) continue;
        const type = (error as NotRetryable).type ?? (error as Error).name;
        throw new StepFailed(name, { type, message: "", stack: "", details: undefined });
      }
    }
  }

  sleep(_: string, timeout: number) {
    return this.wait({ timeout });
  }

  receive(signal: string, options?: { timeout: number }) {
    return this.wait({
      signal,
      address: `${this.key(signal)}.${Buffer.from(signal).toString("base64url")}`,
      ...options,
    });
  }

  nextMessage(_: string, inbox: string, options?: { timeout: number }) {
    return this.wait({ inbox, ...options });
  }

  gather(_: string, children: readonly Prepared[]) {
    return this.wait({ children });
  }

  async first(promises: Promise<unknown>[]) {
    const winner = await Promise.race(promises.map(async (promise, index) => ({ index, value: await promise })));
    for (const promise of promises.toSpliced(winner.index, 1)) {
      const wait = this.waits.get(promise)!;
      this.open.delete(wait);
      if (wait.message !== undefined) this.unread.push({ name: wait.inbox!, value: wait.message });
    }
    this.unread.sort((a, b) => a.value - b.value);
    return winner;
  }

  private wait(fields: Partial<Wait>): Promise<unknown> {
    const wait = { timeout: Infinity, epoch: this.epoch, ...fields } as Wait;
    const promise = new Promise((resolve) => {
      wait.end = (value) => {
        this.open.delete(wait);
        resolve(value);
      };
    });
    this.waits.set(promise, wait);
    this.open.add(wait);
    this.deliver();
    return promise;
  }

  private deliver(): void {
    for (const wait of this.open) {
      const message = this.unread.find(({ name }) => name === wait.inbox);
      if (!message) continue;
      this.unread = this.unread.filter((other) => other !== message);
      wait.message = message.value;
      wait.end(message);
    }
  }

  /** Perhaps sends a signal for a wait that is over, which must change nothing. */
  private sendLate(): boolean {
    if (this.onlyReleasedCalls || this.random(2)) return false;
    const over = [...this.waits.values()].filter((wait) => wait.signal && !wait.signaled && !this.open.has(wait));
    const wait = over.find((one) => this.justOpen.includes(one)) ?? over[this.random(over.length)];
    if (!wait) return false;
    const hasty = this.justOpen.includes(wait);
    if (!hasty) this.justOpen = [];
    // After a continuation, the name belongs to a new wait.
    this.signal(wait, (hasty || wait.epoch === this.epoch) && !!this.random(3), { late: true, hasty });
    return true;
  }

  private signal(wait: Wait, named: boolean, fate: Pick<Signal, "late" | "hasty">): void {
    const name = named ? wait.signal! : wait.address!;
    this.events.push({ type: named ? "signal" : "answer", name, value: this.events.length, ...fate });
    wait.signaled = true;
  }

  private happen(): void {
    const open = [...this.open];
    const wait = open[this.random(open.length)];
    const value = this.events.length;
    const timesOut = wait.timeout < Infinity && !this.random(3);
    // Some messages come before their wait.
    const inboxes = [...this.waits.values()].flatMap(({ inbox }) => inbox ?? []);
    const inbox = this.random(3) ? wait.inbox : inboxes[this.random(inboxes.length)];
    this.justOpen = open;
    if (inbox && !timesOut) {
      this.events.push({ type: "send", name: inbox, value });
      this.unread.push({ name: inbox, value });
      this.deliver();
    } else if (wait.signal && !timesOut) {
      this.signal(wait, this.onlyReleasedCalls || !this.random(2), { late: false });
      wait.end(value);
    } else if (wait.children) {
      this.events.push({ type: "children", key: wait.children[0].key });
      this.justOpen = [];
      wait.end(wait.children.map(({ input }) => input));
    } else {
      this.events.push({ type: "timeOut" });
      open.reduce((first, other) => (other.timeout < first.timeout ? other : first)).end();
    }
  }
}
