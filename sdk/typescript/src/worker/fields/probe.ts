// Runs a schema again on a watched value, to name the fields that it drops or refuses. No name quotes the value.
import { isDeepStrictEqual } from "node:util";
import { MAX_DEPTH, type Path } from "../../json.js";
import { isPlain } from "../../losses.js";
import { pathOf, put, read, type Schema, validate } from "../../schema.js";
import { isAligned, partOf } from "./gaps.js";
import { hasUnion } from "./unions.js";
import { Watch } from "./watch.js";

/** Each costs another run of the schema. */
const MAX_SUSPECTS = 20;
/** An output can lead to much else, such as a database's client, and its getters can make up objects without end. */
const MAX_OBJECTS = 200_000;

export interface Field {
  path: Path;
  /** Such as `items.*.price`. */
  name: string;
}

interface Findings {
  unread: Field[];
  /** They are not in the output, and whatever has read them may not have been looking for them. */
  suspects: Field[];
}

function inspect(watch: Watch, output: unknown, parent: Field, union: boolean, found: Findings): void {
  const { value } = watch;
  const aligned = isAligned(value, output);
  for (const key of Object.keys(value)) {
    const part = aligned ? partOf(output, key) : undefined;
    const field = { path: [...parent.path, key], name: (parent.name && `${parent.name}.`) + watch.nameOf(key) };
    const inner = watch.read.get(key);
    if (inner && field.path.length < MAX_DEPTH) inspect(inner, part, field, union, found);
    if (part !== undefined || Array.isArray(value)) continue;
    if (watch.read.has(key)) {
      if (aligned && (union || !watch.asked.has(key))) found.suspects.push(field);
    } else if (aligned || watch.asked.size) {
      // An object that nothing has looked into may be kept whole, out of sight.
      found.unread.push(field);
    }
  }
}

/** Reads what the schema has only passed on. */
function readAll(output: unknown): void {
  const parts = new Set([output]);
  for (const part of parts) {
    if (typeof part !== "object" || !part || ArrayBuffer.isView(part)) continue;
    for (const inner of part instanceof Map || part instanceof Set ? part.values() : Object.values(part)) {
      if (typeof inner === "object") parts.add(inner);
    }
    if (parts.size > MAX_OBJECTS) throw new RangeError("the output is too large to search");
  }
}

/** Whether the output stays the same when these fields hold something that no schema expects. */
async function ignores(schema: Schema, value: unknown, output: unknown, fields: Field[]): Promise<boolean> {
  try {
    const root = { value: structuredClone(value) };
    for (const { path } of fields) put(root, path, Symbol());
    return isDeepStrictEqual(await read(schema, root.value, ""), output);
  } catch {
    return false;
  }
}

/** Returns the fields of `value` that the schema does not know. One that a transform has consumed is known. */
export async function droppedFields(schema: Schema, value: unknown, output: unknown): Promise<Field[]> {
  if (!isPlain(value)) return [];
  const found: Findings = { unread: [], suspects: [] };
  try {
    const watch = new Watch(value);
    readAll(await read(schema, watch.copy, ""));
    inspect(watch, output, { path: [], name: "" }, hasUnion(schema), found);
  } catch {
    return []; // The schema has accepted the value itself.
  }
  let dropped = found.unread;
  const groups = Map.groupBy(found.suspects, ({ name }) => name);
  for (const fields of groups.values().take(MAX_SUSPECTS)) {
    if (await ignores(schema, value, output, fields)) dropped = dropped.concat(fields);
  }
  return dropped;
}

function nameAt(root: Watch, path: Path): string {
  let watch: Watch | undefined = root;
  const names = path.map(String).map((key) => {
    const name = watch?.asked.has(key) ? watch.nameOf(key) : "*";
    watch = watch?.read.get(key);
    return name;
  });
  return names.join(".");
}

/** Returns the names of the fields that the schema refuses or misses. */
export async function refusedFields(schema: Schema, value: unknown): Promise<string[]> {
  if (!isPlain(value)) return [];
  const watch = new Watch(value);
  const outcome = await validate(schema, watch.copy, false).catch(() => undefined);
  const names = Array.from(outcome?.issues ?? [], (issue) => nameAt(watch, pathOf(issue)));
  return [...new Set(names)].filter(Boolean);
}
