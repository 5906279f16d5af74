// However often a run is restarted, its steps and result are those of the same function in one uninterrupted process.
// DIFFERENTIAL_PROGRAMS sets the number of programs. With DIFFERENTIAL_RELEASED=1, they have only the calls of 229672a9.
import { randomUUID } from "node:crypto";
import { defineTask, type TaskHandle } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import type { TestServer } from "@switchyard/sdk/testing";
import { expect } from "vitest";
import { type Effects, part, programOf, randomOf } from "./differential/program.js";
import { type Event, type Signal, StandIn } from "./differential/stand-in.js";
import { all, test, warnings } from "./helpers.js";

const AT_ONCE = 50;
const { DIFFERENTIAL_PROGRAMS = AT_ONCE, DIFFERENTIAL_RELEASED } = process.env;
const firstSeeds = Array.from(
  { length: Math.ceil(Number(DIFFERENTIAL_PROGRAMS) / AT_ONCE) },
  (_, i) => 1 + i * AT_ONCE,
);

const flow = defineTask({ kind: "flow", maxAttempts: -1, retry: { initial: 0 } });

async function prepare({ client }: TestServer, seed: number) {
  const id = randomUUID();
  const random = randomOf(seed);
  const program = programOf(random, !!DIFFERENTIAL_RELEASED);
  const standIn = new StandIn(id, random, !!DIFFERENTIAL_RELEASED);
  const wanted = { result: await standIn.execute(program), effects: standIn.effects };
  const handle = await client.add(flow, [], { id });
  return { seed, program, wanted, handle, events: standIn.events, effects: {} as Effects, starts: 0 };
}

async function apply(yard: TestServer, handle: TaskHandle, event: Event): Promise<unknown> {
  if (event.type === "timeOut") return yard.timeOut(handle);
  if (event.type === "send") return handle.send(event.name, event.value);
  if (event.type !== "children") {
    const { name, value, late } = event;
    const signaled = await (event.type === "signal" ? handle.signal(name, value) : handle.answer(name, value));
    return expect(signaled, name).toMatchObject({ late, received: !late });
  }
  const children = await all(yard.client.queues.tasks(part.queue, { key: event.key }));
  return Promise.all(children.map(({ id, key }) => yard.client.handleOf(part, id, { key }).reschedule()));
}

async function recorded(handle: TaskHandle, name: string): Promise<void> {
  while (!(await listSteps(handle)).some((step) => step.name === name));
}

// Without restarts, outcomes also reach a handler that is still running.
const cases = firstSeeds.flatMap((from) => [true, false].map((restarts) => ({ from, restarts })));

test.for(cases)(
  "programs from seed $from agree with an uninterrupted run (restarts: $restarts)",
  { timeout: 600_000 },
  async ({ from, restarts }, { yard }) => {
    warnings(); // Late signals and unread messages cause them.
    const runs = await Promise.all(Array.from({ length: AT_ONCE }, (_, i) => prepare(yard, from + i)));
    const handlers = [
      part.handle((input) => input),
      flow.handle((input, { id, steps }) => {
        const run = runs.find(({ handle }) => handle.id === id)!;
        const earlier = input as string[];
        const ended = (name: string) => recorded(run.handle, name);
        return run.program({ steps, effects: run.effects, earlier, starts: run.starts++, passed: [], ended });
      }),
    ];
    const drain = () => yard.drain(handlers, { skipDelays: false, restartAfterSteps: restarts, allowDead: true });
    for (await drain(); runs.some(({ events }) => events.length); await drain()) {
      for (const { seed, handle, events } of runs.filter(({ events }) => events.length)) {
        do {
          await apply(yard, handle, events.shift()!).catch((error) =>
            expect.soft(error, `seed ${seed}`).toBeUndefined(),
          );
        } while ((events[0] as Signal | undefined)?.hasty);
      }
    }
    for (const { seed, handle, effects, wanted } of runs) {
      const { result, state, error } = await handle.info();
      expect.soft({ result: result ?? `${state}: ${error?.message}`, effects }, `seed ${seed}`).toEqual(wanted);
    }
  },
);
