// What gathers and adds record, and how they read their values.
import { checked } from "../../client.js";
import { InvalidInput } from "../../errors.js";
import { TaskHandle } from "../../handle.js";
import type { TaskRef } from "../../options.js";
import { about } from "../../steps/errors.js";
import type { Prepared } from "../../task.js";
import type * as wire from "../../wire.js";
import type { Plan } from "./call.js";
import { digestOf, keyed, match } from "./digest.js";
import { failureIn } from "./errors.js";
import { fieldsOf, timeoutOf } from "./fields.js";
import { hasFailed } from "./journal.js";
import type { StepName } from "./names.js";
import { type Child, recordGather, withChildren } from "./parts.js";
import type { Run } from "./run.js";
import { valueOf } from "./values.js";

const CHANGED = "a child has another kind or input than when it was added, so its position decides";

const needsOf = (children: Prepared[]): string[] | undefined =>
  children.some(({ fields }) => fields.cost) ? ["limits"] : undefined;

export function gathering(
  run: Run,
  name: StepName,
  children: Prepared[],
  options: unknown,
  settled: boolean,
): Plan<unknown[]> {
  const digests = children.map(digestOf);
  const fields = fieldsOf({ type: "STEP_TYPE_GATHER", wait: timeoutOf(options), ignoreFailures: settled });
  const outcomeOf = async (step: wire.Step, i: number): Promise<unknown> => {
    if (hasFailed(step) && settled) return { status: "rejected", reason: failureIn(step, name.given) };
    if (hasFailed(step)) throw new Error(`it was recorded by gatherSettled, and the child at index ${i} has failed`);
    const value = await valueOf(run, (children[i] as Prepared).task.output, step, `the result at index ${i}`);
    return settled ? { status: "fulfilled", value } : value;
  };
  return {
    type: "GATHER",
    children: children.length,
    needs: needsOf(children),
    begin(store) {
      const recorded = run.journal.entries.get(name.recorded)?.children ?? [];
      const stored = keyed(run.job.client.values, digests, recorded);
      const resumes = recorded.length > 0 && recorded.length < children.length;
      return start(run, children, stored, async (encoded) =>
        recordGather(run, fields, recordedFirst(await encoded, stored, recorded), resumes, store),
      );
    },
    async read(_, steps) {
      const { paired, changed } = match(keyed(run.job.client.values, digests, steps), steps);
      if (changed) await run.warnings.changed(about(name.given, CHANGED));
      return Promise.all(paired.map(outcomeOf));
    },
  };
}

export function adding<Result>(run: Run, name: StepName, child: Prepared): Plan<TaskHandle<Result>> {
  const { client } = run.job;
  const digests = [digestOf(child)];
  const fieldsWith = (children: Child[]): string => withChildren('"type":"STEP_TYPE_ADD"', children);
  return {
    type: "ADD",
    needs: needsOf([child]),
    begin(store) {
      const step = run.journal.step(name.recorded);
      return start(run, [child], keyed(client.values, digests, step?.digest ? [step] : []), (encoded) =>
        store(Array.isArray(encoded) ? fieldsWith(encoded) : encoded.then(fieldsWith)),
      );
    },
    read(step) {
      const handle = new TaskHandle<Result>(client, step.task as TaskRef, child.task.output);
      const { changed } = match(keyed(client.values, digests, [step]), [step]);
      const warned = changed ? run.warnings.changed(about(name.given, CHANGED)) : undefined;
      return warned ? warned.then(() => handle) : handle;
    },
  };
}

/** Puts the children that have entries into the order of those, and the others behind them. */
function recordedFirst(children: Child[], digests: string[], entries: wire.Step[]): Child[] {
  if (!entries.length) return children;
  const { paired } = match(digests, entries);
  const positions = new Map<unknown, number>(entries.map((entry, position) => [entry, position]));
  const positionOf = ({ index }: Child): number => positions.get(paired[index]) ?? entries.length;
  return children.toSorted((a, b) => positionOf(a) - positionOf(b));
}

/** Children pass the same checks and middleware as other adds. */
async function start(
  run: Run,
  children: Prepared[],
  digests: string[],
  record: (encoded: Child[] | Promise<Child[]>) => Promise<unknown>,
): Promise<void> {
  const { client } = run.job;
  if (children.some((child) => child.ownId || child.stickyWorker || child.transaction)) {
    throw new InvalidInput("a child can have no id or stickyWorker, and no transaction");
  }
  const { values } = client;
  const encode = (payloads?: Map<Prepared, string>): Child[] =>
    children.map((child, index) => {
      const head = fieldsOf({ queue: child.queue, digest: run.recorder.parallel ? digests[index] : undefined });
      return { index, json: `{${head},"task":${child.encode(payloads, { id: undefined })}}` };
    });
  await client.around(await checked(children, client.strict), () => {
    if (!values) return record(encode());
    const parent = run.job.valueInfo("payload");
    return record(run.job.retryEncoding(() => values.encodeInputs(children, parent.namespace, parent)).then(encode));
  });
}
