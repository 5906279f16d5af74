// Finds the stored fields that this code's schemas drop, as after a deploy that has renamed one.
import type { Client } from "../../client.js";
import { InvalidInput } from "../../errors.js";
import { read, type Schema } from "../../schema.js";
import { listOf, showFields } from "../redact.js";
import { droppedFields, refusedFields } from "./probe.js";
import { hasUnion } from "./unions.js";

const MAX_REMEMBERED = 100;
const MAX_GAPS_LENGTH = 4000;

/** The dropped fields for each list of gaps, so that transforms seldom run twice. */
const remembered = new WeakMap<Schema, Map<string, Promise<string[]>>>();

/** Like `read`. With codecs, its error still names the fields. */
export async function readStored(client: Client, schema: Schema, value: unknown, subject: string): Promise<unknown> {
  try {
    return await read(schema, value, subject);
  } catch (error) {
    if (client.values && error instanceof InvalidInput) showFields(error, await refusedFields(schema, value));
    throw error;
  }
}

/** Returns the names of the dropped fields. `gaps` is what `gapsOf` has returned. */
export function droppedNames(schema: Schema, value: unknown, output: unknown, gaps: string): Promise<string[]> {
  const results = remembered.get(schema) ?? new Map<string, Promise<string[]>>();
  const known = results.get(gaps);
  if (known) return known;
  const names = droppedFields(schema, value, output).then((fields) => [...new Set(fields.map(({ name }) => name))]);
  // In a union, the same gaps can belong to different members.
  if (results.size < MAX_REMEMBERED && gaps.length <= MAX_GAPS_LENGTH && !hasUnion(schema)) {
    remembered.set(schema, results.set(gaps, names));
  }
  return names;
}

export const describeDropped = (subject: string, names: string[]): string =>
  `${subject} has ${listOf(names)}, which this worker does not know`;

export const GOES_ON = 'so the handler runs without it; droppedFields: "fail" prevents this';
