// The steps or the logs of concurrent tasks share requests. A request waits for all its partitions, and fails if one of
// them does. So after one was slow or has failed, only the tasks of one partition share for a while.
import { clearTimeout, setTimeout } from "node:timers";
import { hasReason } from "../errors.js";
import { STEPS } from "../steps/call.js";
import { type Answer, fitting, MAX_ITEMS, MAX_REQUEST, now, retryable, type Transport } from "../transport.js";
import { afterMicrotasks } from "./turns.js";

/** The answer to more items may be too long for a direct request. */
const MAX_DIRECT = 64;
const PATIENCE = 500;
const APART_FOR = 60_000;

export interface Cargo {
  /** The JSON of items that go into the same request. */
  items: string[];
  partition: string;
  /** The task's ID and key as JSON, if the answer will be short. Then the request is routed like a lone add. */
  spec?: string;
}

interface Waiter {
  queue: string;
  lane: string;
  cargo: Cargo;
  resolve: (answers: Answer[]) => void;
  reject: (error: unknown) => void;
}

/** An item takes at least its share of a request, which limits their number too. */
const sizeOf = ({ cargo }: Waiter): number =>
  cargo.items.reduce((size, item) => size + Math.max(item.length, MAX_REQUEST / MAX_ITEMS), 0);

const mayBeOnePartition = (answer: Answer): boolean => retryable(answer) || hasReason(answer, "STORAGE_FAILED");

/** It tries each item once, so that one which has to be repeated holds up no other. */
export class Shuttle {
  private readonly byTransport = new WeakMap<Transport, Lanes>();

  constructor(
    private readonly action: string,
    private readonly field: string,
  ) {}

  /** Only cargo with the same `lane` shares requests. */
  send(transport: Transport, queue: string, lane: string, cargo: Cargo): Promise<Answer[]> {
    const lanes = this.byTransport.get(transport) ?? new Lanes(transport, this.action, this.field);
    this.byTransport.set(transport, lanes);
    return new Promise((resolve, reject) => lanes.add({ queue, lane, cargo, resolve, reject }));
  }
}

/** A lane has one request at a time. */
class Lanes {
  private readonly lanes = new Map<string, Waiter[]>();
  private apartUntil = 0;

  constructor(
    private readonly transport: Transport,
    private readonly action: string,
    private readonly field: string,
  ) {}

  add(waiter: Waiter): void {
    const { queue, lane, cargo } = waiter;
    const name = `${queue}/${lane}/${now() < this.apartUntil ? cargo.partition : ""}`;
    if (!this.lanes.get(name)?.push(waiter)) void this.serve(name, [waiter]);
  }

  private async serve(name: string, waiting: Waiter[]): Promise<void> {
    this.lanes.set(name, waiting);
    while (waiting.length) {
      await afterMicrotasks();
      const taken = waiting.splice(0, fitting(waiting, sizeOf));
      const timer = setTimeout(() => this.separate(taken, waiting), PATIENCE);
      try {
        const answers = await this.request(taken);
        if (answers.some(mayBeOnePartition)) this.separate([], waiting);
        for (const { cargo, resolve } of taken) resolve(answers.splice(0, cargo.items.length));
      } catch (error) {
        for (const { reject } of taken) reject(error);
      }
      clearTimeout(timer);
    }
    this.lanes.delete(name);
  }

  private request(taken: Waiter[]): Promise<Answer[]> {
    const { transport, action, field } = this;
    const [first] = taken as [Waiter];
    const items: string[] = [];
    for (const { cargo } of taken) items.push(...cargo.items);
    const direct = items.length <= MAX_DIRECT && taken.every(({ cargo }) => cargo.spec);
    const call = { ...STEPS, once: true, spec: direct ? first.cargo.spec : undefined };
    return transport.batch(
      transport.path(first.queue, `/tasks:${action}`),
      items,
      (some) => `{"${field}":[${some.join()}]}`,
      call,
    );
  }

  /** Moves waiters to the lanes of their partitions. Those that were `sent` to several partitions are repeated there. */
  private separate(sent: Waiter[], waiting: Waiter[]): void {
    this.apartUntil = now() + APART_FOR;
    if (sent.some(({ cargo }) => cargo.partition !== sent[0]?.cargo.partition)) {
      // The answer to a repetition may be long.
      for (const waiter of sent.splice(0)) this.add({ ...waiter, cargo: { ...waiter.cargo, spec: undefined } });
    }
    for (const waiter of waiting.splice(0)) this.add(waiter);
  }
}
