// The calls of `job.steps`. They check their arguments within the step, so that a mistake ends the run and names it.
import { prepared } from "../../client.js";
import { InvalidInput } from "../../errors.js";
import * as r from "../../rules.js";
import { type Schema, UNCHECKED } from "../../schema.js";
import type { HandlerSteps } from "../../steps/types.js";
import { type Handler, isSchema, schema } from "../../task.js";
import { adding, gathering } from "./children.js";
import { FunctionPlan } from "./function.js";
import { checkName } from "./names.js";
import { FINISHING, receiving, recordContinuation, sleeping } from "./plans.js";
import type { Run } from "./run.js";
import { currentStep } from "./scope.js";

/** Reads arguments of which the first, a schema, can be left out. */
const withSchema = ([first, second]: unknown[]): [Schema, unknown] =>
  second !== undefined || isSchema(first) ? [schema(first ?? UNCHECKED), second] : [UNCHECKED, first];

function signalsOf(signals: unknown): Map<string, Schema> {
  const entries = Array.isArray(signals)
    ? signals.map((name: unknown) => [name, UNCHECKED])
    : Object.entries(r.object(signals));
  return new Map(entries.map(([name, value]) => [r.text(name), schema(value)]));
}

function running(run: Run, name: string, args: unknown[]): FunctionPlan {
  const plain = !isSchema(args[0]) && (typeof args[0] === "function" || args[1] === undefined);
  const [output, action, options] = plain ? [UNCHECKED, ...args] : args;
  return new FunctionPlan(run, name, schema(output ?? UNCHECKED), r.callable(action) as () => unknown, options);
}

/** Reads one name with an optional schema, or several names. It also returns the options. */
function messagesOf(names: unknown, rest: unknown[]): [Map<string, Schema>, unknown] {
  r.expect(!!names && !isSchema(names), "the name of a message after that of the step", names);
  if (typeof names !== "string") return [signalsOf(names), rest[0]];
  const [output, options] = withSchema(rest);
  return [new Map([[r.text(names), output]]), options];
}

function continueAsNew(run: Run, args: unknown[]): Promise<never> {
  const name = "continueAsNew";
  return run.admit(name, () => {
    const { kind, queue, headers } = run.job;
    const { task } = run.runtime.handlers.get(kind) as Handler;
    const [input] = args;
    const isTask = typeof (input as { encode?: unknown } | null | undefined)?.encode === "function";
    r.expect(args.length < 2 && !isTask, "only the task's next input", isTask ? input : args);
    const next = args.length ? task.prepare(input, { queue }) : undefined;
    // The task keeps its headers, so those of the definition must not replace them.
    for (const header in headers) delete next?.headers[header];
    return run.continueAsNew(name, () => recordContinuation(run, next));
  });
}

/** Like `run.admit`, for a call that returns no promise. */
function atOnce<T>(run: Run, name: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw run.fail(name, error);
  }
}

function rename(run: Run, name: string, options: unknown): void {
  if (currentStep(run)) throw new InvalidInput("renamed is inside a step, which a replay leaves out");
  r.expect(typeof options === "object" && !!options, 'its former name, as in { was: "old" }', options);
  run.names.declare(checkName(name), checkName(r.render(options, { was: r.text }).was));
}

function addressOf(run: Run, name: string, options: unknown = {}): string {
  const { signal } = r.render(options, { signal: checkName });
  return run.addresses.make(run.names.resolve(checkName(name)), signal as string | undefined);
}

function tryFinish(run: Run, name: string): Promise<boolean> {
  return run.step(name, () => {
    run.hiddenLosers.checkEnd();
    run.races.putBackMessages();
    return FINISHING;
  });
}

const named = (name: string, value: unknown): unknown => ({ name, value });

export function stepsOf(run: Run): HandlerSteps {
  const { test } = run.runtime;
  const gather = (settled: boolean) => (name: string, children: unknown, options: unknown) =>
    run.step(name, (names) => gathering(run, names, r.list(prepared)(children), options, settled)) as never;
  return {
    run: (name: string, ...rest: unknown[]) => run.step(name, ({ recorded }) => running(run, recorded, rest)) as never,
    sleep: (name, time) => run.step(name, () => sleeping(time, test?.skipped ?? 0)),
    receive: (name: string, ...rest: unknown[]) =>
      run.step(name, ({ recorded, identity }) => {
        const [output, options] = withSchema(rest);
        // Senders may know a renamed wait by any of its names.
        const signals = new Map([name, recorded, identity].map((signal) => [signal, output]));
        return receiving(run, "signal", signals, options, (_, value) => value);
      }),
    receiveAny: (step: string, signals: unknown, options: unknown) =>
      run.step(step, () => receiving(run, "signal", signalsOf(signals), options, named)) as never,
    nextMessage: (step: string, names: unknown, ...rest: unknown[]) =>
      run.step(step, () => receiving(run, "message", ...messagesOf(names, rest), named)) as never,
    first: (...waits: unknown[]) => run.admit("first", () => run.races.first(waits.flat())) as never,
    gather: gather(false),
    gatherSettled: gather(true),
    add: (name, child) => run.step(name, (names) => adding(run, names, prepared(child))),
    continueAsNew: (...args) => continueAsNew(run, args),
    tryFinish: (name) => tryFinish(run, name),
    key: (name) => run.journal.key(run.names.resolve(r.text(name))),
    address: (name, options) => atOnce(run, name, () => addressOf(run, name, options)),
    renamed: (name, options) => atOnce(run, name, () => rename(run, name, options)),
  };
}
