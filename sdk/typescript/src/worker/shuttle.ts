// The steps or the logs of concurrent tasks share requests.
import { STEPS } from "../steps/call.js";
import { type Answer, fitting, type Transport } from "../transport.js";
import { afterMicrotasks } from "./turns.js";

/** The answer to more items may be too long for a direct request. */
const MAX_DIRECT = 64;

export interface Cargo {
  size: number;
  json: string;
  /** The task's ID and key as JSON, if the answer will be short. Then the request takes the way of a lone add. */
  spec?: string;
}

interface Waiter {
  cargo: Cargo;
  resolve: (answer: Answer) => void;
  reject: (error: unknown) => void;
}

/** It tries each item once, so that one which has to be repeated holds up no other. */
export class Shuttle {
  private readonly lanes = new WeakMap<Transport, Map<string, Waiter[]>>();

  constructor(
    private readonly action: string,
    private readonly field: string,
  ) {}

  /** A lane has one request at a time, so its items arrive in order. */
  send(transport: Transport, queue: string, lane: string, cargo: Cargo): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const [name, waiter] = [`${queue}/${lane}`, { cargo, resolve, reject }];
      if (!this.lanes.get(transport)?.get(name)?.push(waiter)) void this.serve(transport, queue, name, [waiter]);
    });
  }

  private async serve(transport: Transport, queue: string, name: string, waiting: Waiter[]): Promise<void> {
    const body = (some: Waiter[]): string => `{"${this.field}":[${some.map(({ cargo }) => cargo.json).join()}]}`;
    const lanes = this.lanes.get(transport) ?? new Map<string, Waiter[]>();
    this.lanes.set(transport, lanes.set(name, waiting));
    while (waiting.length) {
      await afterMicrotasks();
      const taken = waiting.splice(
        0,
        fitting(waiting, ({ cargo }) => cargo.size),
      );
      const direct = taken.length <= MAX_DIRECT && taken.every(({ cargo }) => cargo.spec);
      const call = { ...STEPS, once: true, spec: direct ? taken[0]?.cargo.spec : undefined };
      try {
        const answers = await transport.batch(transport.path(queue, `/tasks:${this.action}`), taken, body, call);
        taken.forEach(({ resolve }, i) => resolve(answers[i] as Answer));
      } catch (error) {
        for (const { reject } of taken) reject(error);
      }
    }
    lanes.delete(name);
  }
}
