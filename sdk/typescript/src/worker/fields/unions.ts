// Tells whether a schema of zod or valibot has a union. Its members read fields that the one which fits may not know.
import type { Schema } from "../../schema.js";

const MAX_PARTS = 10_000;
/** Where the libraries keep the parts of a schema. */
const LINKS = ["def", "_def", "innerType", "element", "valueType", "in", "out", "left", "right", "rest", "catchall"];
const VALIBOT_LINKS = ["wrapped", "item", "value"];
const LISTS = ["shape", "entries", "items", "pipe", "options"];
/** What is behind a lazy schema cannot be seen. */
const TYPES: unknown[] = ["union", "variant", "lazy", "ZodUnion", "ZodDiscriminatedUnion", "ZodLazy"];

const known = new WeakMap<Schema, boolean>();

function search(schema: Schema): boolean {
  const parts = new Set<unknown>([schema]);
  for (const part of parts) {
    if (parts.size > MAX_PARTS) return true;
    if (typeof part !== "object" || !part) continue;
    const fields = part as Record<string, unknown>;
    if (TYPES.includes(fields.typeName ?? fields.type)) return true;
    for (const name of [...LINKS, ...VALIBOT_LINKS]) parts.add(fields[name]);
    for (const name of LISTS) for (const member of Object.values(fields[name] ?? {})) parts.add(member);
  }
  return false;
}

export function hasUnion(schema: Schema): boolean {
  let found = known.get(schema);
  try {
    found ??= search(schema);
  } catch {
    found = true; // It only costs time.
  }
  known.set(schema, found);
  return found;
}
