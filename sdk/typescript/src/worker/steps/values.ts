// Writes and reads recorded values with their schemas, and tells of the fields that those drop.
import { check } from "../../losses.js";
import { at, checksNothing, put, type Schema } from "../../schema.js";
import { about } from "../../steps/errors.js";
import * as wire from "../../wire.js";
import { describeDropped, droppedNames, GOES_ON, readStored } from "../fields/dropped.js";
import { gapsOf } from "../fields/gaps.js";
import { droppedFields } from "../fields/probe.js";
import type { Run } from "./run.js";

const MAX_OWN = 1000;

/** The fields that the steps of this process store although their own schemas drop them. No deploy has caused that. */
const ownFields = new Set<string>();

/** The steps of a loop differ in their numbers. */
const keyOf = ({ job }: Run, step: string, field: string): string =>
  `${job.kind}\n${step.replace(/\d+/g, "")}\n${field}`;

/** Checks what a function has returned, and returns the JSON to record. A replay by the same code takes that quietly. */
export async function checkReturned(
  run: Run,
  step: string,
  schema: Schema,
  returned: unknown,
  json: string,
): Promise<string> {
  const { client, droppedFields: setting } = run.job;
  let value: unknown;
  let output: unknown;
  const checked = await check(
    schema,
    json,
    returned,
    "its value",
    client.strict,
    (...read) => ([value, output] = read),
  );
  const gaps = setting === "ignore" ? "" : gapsOf(value, output);
  if (!gaps || !(await droppedNames(schema, value, output, gaps)).length) return checked;
  const root = { value: JSON.parse(checked) as unknown };
  for (const { path, name } of await droppedFields(schema, value, output)) {
    if (at(root.value, path) === undefined) continue;
    if (setting === "fail") put(root, path, undefined);
    else if (ownFields.size < MAX_OWN) ownFields.add(keyOf(run, step, name));
  }
  return JSON.stringify(root.value);
}

/** With `own`, this run's function has just returned the value. */
export function valueOf(run: Run, schema: Schema, step: wire.Step, subject: string, own = false): unknown {
  return checksNothing(schema) ? (wire.decode(step.value) ?? null) : decode(run, schema, step, subject, own);
}

async function decode(run: Run, schema: Schema, step: wire.Step, subject: string, own: boolean): Promise<unknown> {
  const { client, droppedFields: setting } = run.job;
  const value = wire.parse(step.value, null);
  const output = await readStored(client, schema, value, `${subject} does not fit`);
  const gaps = own || setting === "ignore" ? "" : gapsOf(value, output);
  if (!gaps) return output;
  const names = await droppedNames(schema, value, output, gaps);
  if (names.length && setting === "fail") throw new Error(describeDropped(subject, names));
  const others = names.filter((name) => !ownFields.has(keyOf(run, step.name, name)));
  if (!others.length) return output;
  const warning = about(step.name, `${describeDropped(subject, others)}, ${GOES_ON}`);
  await run.warnings.dropped(warning, keyOf(run, step.name, others.join()));
  return output;
}
