// The calls of `job.steps`. They check their arguments within the step, so that a mistake ends the run and names it.
import { prepared } from "../../client.js";
import * as r from "../../rules.js";
import { type Schema, UNCHECKED } from "../../schema.js";
import type { Steps } from "../../steps/types.js";
import { isSchema, schema } from "../../task.js";
import { adding, gathering, receiving, running, sleeping } from "./plans.js";
import type { Run } from "./run.js";

/** Reads arguments of which the first, a schema, can be left out. */
const withSchema = ([first, second]: unknown[]): [Schema, unknown] =>
  second !== undefined || isSchema(first) ? [schema(first ?? UNCHECKED), second] : [UNCHECKED, first];

function signalsOf(signals: unknown): Map<string, Schema> {
  const entries = Array.isArray(signals)
    ? signals.map((name: unknown) => [name, UNCHECKED])
    : Object.entries(r.object(signals));
  return new Map(entries.map(([name, value]) => [r.text(name), schema(value)]));
}

export function stepsOf(run: Run): Steps {
  const { client, test } = run.surroundings;
  const gather = (settled: boolean) => (name: string, children: unknown, options: unknown) =>
    run.step(name, () => gathering(client, r.list(prepared)(children), options, settled)) as never;
  return {
    run: (name: string, ...rest: unknown[]) =>
      run.step(name, () => {
        const [output, action] = withSchema(rest);
        return running(run, name, output, r.callable(action) as () => unknown);
      }),
    sleep: (name, time) => run.step(name, () => sleeping(time, test?.skipped ?? 0)),
    receive: (name: string, ...rest: unknown[]) =>
      run.step(name, () => {
        const [output, options] = withSchema(rest);
        return receiving(new Map([[name, output]]), options, (_, value) => value);
      }),
    receiveAny: (step: string, signals: unknown, options: unknown) =>
      run.step(step, () => receiving(signalsOf(signals), options, (name, value) => ({ name, value }))),
    gather: gather(false),
    gatherSettled: gather(true),
    add: (name, child) => run.step(name, () => adding(client, prepared(child))),
    key: (name) => run.journal.key(r.text(name)),
  };
}
