// The steps or the logs of concurrent tasks share requests. A request waits for all its partitions, and fails if one of
// them does. So after one was slow or has failed, only the tasks of one partition share for a while.
import { clearTimeout, setTimeout } from "node:timers";
import { hasReason } from "../errors.js";
import { STEPS } from "../steps/call.js";
import { now } from "../retries.js";
import { type Answer, fitting, MAX_ITEMS, MAX_REQUEST, retryable, type Transport } from "../transport.js";
import { afterMicrotasks } from "./turns.js";

/** The answer to more records may be long, so their request is not routed like a lone add. */
const MAX_DIRECT = 64;
const SLOW_AFTER = 500;
const APART_FOR = 60_000;

export interface Item {
  /** The JSON of records that go into the same request. */
  records: string[];
  partition: string;
  /** The task's ID and key as JSON, if the answer will be short. Then the request is routed like a lone add. */
  spec?: string;
}

interface Waiter {
  queue: string;
  stream: string;
  item: Item;
  resolve: (answers: Answer[]) => void;
  reject: (error: unknown) => void;
}

/** A record takes at least its share of a request, which limits their number too. */
const sizeOf = ({ item }: Waiter): number =>
  item.records.reduce((size, record) => size + Math.max(record.length, MAX_REQUEST / MAX_ITEMS), 0);

const mayBeOnePartition = (answer: Answer): boolean => retryable(answer) || hasReason(answer, "STORAGE_FAILED");

/** It tries each item once, so that one which has to be repeated holds up no other. */
export class Batcher {
  private readonly byTransport = new WeakMap<Transport, Streams>();

  constructor(
    private readonly action: string,
    private readonly field: string,
  ) {}

  /** Only items with the same `stream` share requests. */
  send(transport: Transport, queue: string, stream: string, item: Item): Promise<Answer[]> {
    const streams = this.byTransport.get(transport) ?? new Streams(transport, this.action, this.field);
    this.byTransport.set(transport, streams);
    return new Promise((resolve, reject) => streams.add({ queue, stream, item, resolve, reject }));
  }
}

/** A stream has one request at a time. */
class Streams {
  private readonly streams = new Map<string, Waiter[]>();
  private apartUntil = 0;

  constructor(
    private readonly transport: Transport,
    private readonly action: string,
    private readonly field: string,
  ) {}

  add(waiter: Waiter): void {
    const { queue, stream, item } = waiter;
    const name = `${queue}/${stream}/${now() < this.apartUntil ? item.partition : ""}`;
    const waiting = this.streams.get(name);
    if (waiting) waiting.push(waiter);
    else void this.serve(name, [waiter]);
  }

  private async serve(name: string, waiting: Waiter[]): Promise<void> {
    this.streams.set(name, waiting);
    while (waiting.length) {
      await afterMicrotasks();
      const taken = waiting.splice(0, fitting(waiting, sizeOf));
      const timer = setTimeout(() => this.separate(taken, waiting), SLOW_AFTER);
      try {
        const answers = await this.request(taken);
        if (answers.some(mayBeOnePartition)) this.separate([], waiting);
        for (const { item, resolve } of taken) resolve(answers.splice(0, item.records.length));
      } catch (error) {
        for (const { reject } of taken) reject(error);
      }
      clearTimeout(timer);
    }
    this.streams.delete(name);
  }

  private request(taken: Waiter[]): Promise<Answer[]> {
    const { transport, action, field } = this;
    const [first] = taken as [Waiter];
    const items: string[] = [];
    for (const { item } of taken) items.push(...item.records);
    const direct = items.length <= MAX_DIRECT && taken.every(({ item }) => item.spec);
    const call = { ...STEPS, once: true, spec: direct ? first.item.spec : undefined };
    return transport.batch(
      transport.path(first.queue, `/tasks:${action}`),
      items,
      (some) => `{"${field}":[${some.join()}]}`,
      call,
    );
  }

  /** Moves waiters to the streams of their partitions. Those that were `sent` to several partitions are repeated there. */
  private separate(sent: Waiter[], waiting: Waiter[]): void {
    this.apartUntil = now() + APART_FOR;
    if (sent.some(({ item }) => item.partition !== sent[0]?.item.partition)) {
      // The answer to a repetition may be long.
      for (const waiter of sent.splice(0)) this.add({ ...waiter, item: { ...waiter.item, spec: undefined } });
    }
    for (const waiter of waiting.splice(0)) this.add(waiter);
  }
}
