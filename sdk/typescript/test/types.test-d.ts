// types.test.ts compiles this file. It is never run.
import {
  Client,
  defineTask,
  type DurableJob,
  type HandlerJob,
  type Job,
  type Signaled,
  type TaskHandle,
  unchecked,
  type WorkflowJob,
} from "@switchyard/sdk";
import { Handles } from "@switchyard/sdk/nestjs";
import type { Settled, Steps, WorkflowSteps } from "@switchyard/sdk/steps";
import type { TestServer } from "@switchyard/sdk/testing";
import { Worker } from "@switchyard/sdk/worker";
import { type } from "arktype";
import * as v from "valibot";
import { expectTypeOf, vi } from "vitest";
import { z } from "zod";

declare const client: Client;
declare const yard: TestServer;
const parse = defineTask({
  kind: "parse",
  input: z.object({ n: z.string().transform(Number) }),
  output: v.pipe(v.number(), v.transform(String)),
});
const ark = defineTask({ kind: "ark", input: type({ n: "string.numeric.parse" }), output: unchecked<boolean>() });
const bare = defineTask({ kind: "bare" });

const dated = defineTask({ kind: "dated", input: unchecked<{ at: Date; pair: [Date, number]; more?: unknown }>() });
dated.prepare({ at: new Date(), pair: [new Date(), 1] });
dated.handle((input) => expectTypeOf(input).toEqualTypeOf<{ at: string; pair: [string, number]; more?: unknown }>());

// Writers give a schema's input, and readers get its output.
expectTypeOf(await (await client.add(parse, { n: "1" })).result()).toEqualTypeOf<string>();
expectTypeOf(await (await client.add(ark, { n: "1" })).result()).toEqualTypeOf<boolean>();
expectTypeOf(await (await client.add(bare)).result()).toBeUnknown();
expectTypeOf(await client.addMany([parse.prepare({ n: "1" }), ark.prepare({ n: "1" })])).toEqualTypeOf<
  [TaskHandle<string>, TaskHandle<boolean>]
>();
expectTypeOf(await client.addBatch([bare.prepare()], ark.prepare({ n: "1" }))).toEqualTypeOf<TaskHandle<boolean>>();
expectTypeOf(client.handleOf(parse, "")).toEqualTypeOf<TaskHandle<string>>();
expectTypeOf(yard.added(parse)[0]!.input).toEqualTypeOf<{ n: string }>();
new Worker(client, {
  handlers: [
    parse.handle(({ n }) => n),
    ark.handle(async (input, job) => {
      expectTypeOf(input).toEqualTypeOf<{ n: number }>();
      expectTypeOf(await job.parentResults(parse)).toEqualTypeOf<string[]>();
      return true;
    }),
  ],
});

// @ts-expect-error The schema's output is not its input.
await client.add(parse, { n: 1 });
// @ts-expect-error The input is missing.
await client.add(parse);
// @ts-expect-error The field is misspelt.
await client.add(parse, { n: "1", m: 1 });
// @ts-expect-error The duration has no unit.
await client.add(bare, {}, { delay: "30" });
// @ts-expect-error The result has the wrong type.
parse.handle(async () => "1");
// @ts-expect-error A schedule's input is checked too.
parse.schedule("s", { n: 1 }, { every: "1h" });
// @ts-expect-error A schedule's tasks have no delay.
bare.schedule("s", {}, { every: "1h", task: { delay: "1s" } });

// A fake job needs no steps.
declare const fake: Omit<DurableJob, "steps" | "log">;
bare.handle(() => 1).run({} as never, fake);

declare class Row {
  at: Date;
  parts?: Row[];
  save(): void;
}
bare.handle(async (_, { steps: { run, receive, receiveAny, gather, gatherSettled, add } }) => {
  const row = await run("a", async () => new Row());
  expectTypeOf(row.parts![0]!.at).toEqualTypeOf<string>();
  expectTypeOf<keyof typeof row>().toEqualTypeOf<"at" | "parts">();
  expectTypeOf(await run("a", () => {})).toBeVoid();
  expectTypeOf(run("a", () => new Map())).toEqualTypeOf<Promise<never>>();
  expectTypeOf(await run("a", parse.output, async () => 1)).toEqualTypeOf<string>();
  // @ts-expect-error The function gives the schema's input.
  await run("a", parse.output, () => "1");
  expectTypeOf(await receive("a", z.date(), { timeout: "1h" })).toEqualTypeOf<Date | undefined>();
  expectTypeOf((await receiveAny("a", ["x", "y"]))!.name).toEqualTypeOf<"x" | "y">();
  expectTypeOf(await receiveAny("a", { x: z.date(), y: z.number() })).toEqualTypeOf<
    { name: "x"; value: Date } | { name: "y"; value: number } | undefined
  >();
  const [text, flag] = [parse.prepare({ n: "1" }), ark.prepare({ n: "1" })];
  expectTypeOf(await gather("a", [text, flag])).toEqualTypeOf<[string, boolean]>();
  expectTypeOf(
    await gatherSettled(
      "a",
      [1, 2].map(() => flag),
    ),
  ).toEqualTypeOf<Settled<boolean>[]>();
  expectTypeOf(await add("a", text)).toEqualTypeOf<TaskHandle<string>>();
});

// A fake of the released calls is still complete.
declare const released: Pick<
  Steps,
  "run" | "sleep" | "receive" | "receiveAny" | "gather" | "gatherSettled" | "add" | "key"
>;
expectTypeOf(released).toExtend<DurableJob["steps"]>();

parse.handle(async (_, { steps: { run, sleep, nextMessage, first, continueAsNew } }) => {
  expectTypeOf(await run("a", ({ signal }) => signal.aborted, { timeout: "1s" })).toEqualTypeOf<boolean>();
  expectTypeOf(await run("a", parse.output, ({ attempt }) => attempt, { maxAttempts: 2 })).toEqualTypeOf<string>();
  // @ts-expect-error Only a step with options gets a signal.
  await run("a", (step: { signal: AbortSignal }) => step);
  expectTypeOf((await nextMessage("a", ["x", "y"]))!.name).toEqualTypeOf<"x" | "y">();
  expectTypeOf((await nextMessage("a", { x: z.date() }))!.value).toEqualTypeOf<Date>();
  const winner = await first(sleep("a", 1), nextMessage("b", "x", z.date()));
  if (winner.index === 1) expectTypeOf(winner.value!.value).toEqualTypeOf<Date>();
  expectTypeOf((await first([sleep("a", 1), sleep("b", 1)])).index).toEqualTypeOf<0 | 1>();
  // @ts-expect-error It takes the input of the task's schema.
  await continueAsNew({ n: 1 });
  return continueAsNew({ n: "1" });
});

declare const releasedWorkflow: Pick<WorkflowSteps, keyof Steps | "nextMessage" | "first" | "continueAsNew">;
expectTypeOf(releasedWorkflow).toExtend<WorkflowJob["steps"]>();

// A signal has a result, and still passes for a Promise<void>.
declare const handle: TaskHandle;
const signaled = await handle.signal("a", 1);
const { late } = await handle.signal("a");
expectTypeOf([late, signaled.received]).toEqualTypeOf<boolean[]>();
const sending = handle.signal("a");
export const results: Promise<Signaled>[] = [sending, handle.signal("a"), handle.answer("a")];
export const voids: Promise<void>[] = [sending, handle.signal("a")];
export const approve = async (): Promise<void> => handle.signal("a");
export const fakeHandle: Pick<TaskHandle, "signal"> = { signal: async () => {} };
vi.spyOn(handle, "signal").mockResolvedValue(undefined);

export class Provider {
  @Handles(bare)
  finishes(_: unknown, { steps }: HandlerJob) {
    return steps.tryFinish("end");
  }

  @Handles(parse)
  continues(_: unknown, { steps }: WorkflowJob) {
    return steps.continueAsNew();
  }

  @Handles(parse)
  async fits(input: { n: number }, job: Job) {
    return input.n + job.attempt;
  }

  @Handles(bare)
  sleeps(_: unknown, { steps }: DurableJob) {
    return steps.sleep("nap", new Date());
  }

  @Handles(bare)
  takesNothing() {}

  // @ts-expect-error The input has the wrong type.
  @Handles(parse)
  wrongInput(input: { n: string }) {
    return input.n.length;
  }

  // @ts-expect-error The method needs more than the schema gives.
  @Handles(parse)
  narrowInput(input: { n: number; m: number }) {
    return input.m;
  }

  // @ts-expect-error The result has the wrong type.
  @Handles(parse)
  wrongResult() {
    return "1";
  }
}
