// Finds what a schema accepts, but its reader does not get as it was sent.
import { InvalidInput } from "./errors.js";
import { MAX_DEPTH, type Path, pathText } from "./json.js";
import { at, checksNothing, DATE, put, read, type Schema, UNCHECKED } from "./schema.js";
import { advise, warn } from "./warnings.js";

const MAX_REMEMBERED = 1000;
/** The fields of a schema that need no further probe. */
const probed = new WeakMap<Schema, Set<string>>();

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === "object" && !!value;
/** An instance of a class may keep its data out of sight. */
export const isPlain = (value: unknown): value is Record<string, unknown> =>
  Array.isArray(value) || (isObject(value) && value.constructor?.name === "Object");

/** All items of a list go by one name. */
export const fieldName = (path: Path): string => pathText(path).replace(/\[\d+\]/g, "[]");

/** Returns the places at which `differs` holds for a value and the schema's output. */
function find(
  value: unknown,
  output: unknown,
  differs: (value: unknown, output: unknown) => boolean,
  path: PropertyKey[] = [],
  found: Path[] = [],
): Path[] {
  if (differs(value, output)) found.push([...path]);
  else if (value !== output && isObject(value) && isPlain(output) && path.length < MAX_DEPTH) {
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      path.push(key);
      find(value[key], output[key], differs, path, found);
      path.pop();
    }
  }
  return found;
}

const isDropped = (_: unknown, output: unknown): boolean => output === undefined;
/** An object such as a Date or a URL, which JSON replaces with what its `toJSON` returns. */
const hasToJSON = (value: unknown): value is { toJSON(): unknown } =>
  isObject(value) && typeof value.toJSON === "function";
const isFlattenedDate = (value: unknown, output: unknown): boolean =>
  value instanceof Date && output === value.toJSON();
const isFlattenedObject = (value: unknown, output: unknown): boolean =>
  typeof output === "string" && hasToJSON(value) && !(value instanceof Date) && output === value.toJSON();

/** This is cheaper than comparing a value with what its reader gets. */
function mayFlatten(value: unknown, depth = 0): boolean {
  if (!isObject(value) || depth > MAX_DEPTH) return false;
  return (
    hasToJSON(value) ||
    (Array.isArray(value) ? value : Object.values(value)).some((part) => mayFlatten(part, depth + 1))
  );
}

/**
 * Returns the fields of `value` that the schema does not know; without `strict`, each only once.
 * A transform can drop known ones too, so the schema runs again, to see which it never reads.
 */
export async function unknownFields(schema: Schema, value: unknown, output: unknown, strict: boolean): Promise<Path[]> {
  const nameOf = (path: Path): string => `${strict} ${fieldName(path)}`;
  const settled = probed.get(schema) ?? new Set();
  probed.set(schema, settled);
  const dropped = find(value, output, isDropped).filter(
    (path) => typeof path.at(-1) === "string" && !settled.has(nameOf(path)),
  );
  if (!dropped.length) return dropped;

  const unread = new Set(dropped);
  try {
    const copy = structuredClone(value);
    for (const path of dropped) {
      const part = at(copy, path);
      Object.defineProperty(at(copy, path.slice(0, -1)), path.at(-1) as string, {
        get: () => {
          unread.delete(path);
          return part;
        },
      });
    }
    JSON.stringify(await read(schema, copy, "")); // This reads what the schema has only passed on.
  } catch {
    unread.clear();
  }
  for (const path of dropped)
    if (settled.size < MAX_REMEMBERED && !(strict && unread.has(path))) settled.add(nameOf(path));
  return [...unread];
}

/** Checks `json` as its reader will, which is stricter than checking the `original`. It returns the JSON to send. */
export async function check(
  schema: Schema,
  json: string,
  original: unknown,
  subject: string,
  strict: boolean,
  onRead?: (value: unknown, output: unknown) => void,
): Promise<string> {
  if (checksNothing(schema) && !(schema === UNCHECKED && mayFlatten(original))) return json;
  const value: unknown = JSON.parse(json);
  const output = await read(schema, value, subject, { value: original });
  onRead?.(value, output);
  const [date] = DATE.test(json) ? find(original, output, isFlattenedDate) : [];
  if (date) {
    const issues = [{ path: fieldName(date), message: "a Date arrives as a string, unless the schema takes a Date" }];
    if (strict) throw new InvalidInput(subject, issues);
    advise(new InvalidInput("a value changes", issues).message);
  }
  const [other] = mayFlatten(original) ? find(original, output, isFlattenedObject) : [];
  if (other) {
    // Programs rely on strict mode accepting this.
    const issues = [{ path: fieldName(other), message: "an object arrives as what its toJSON returns" }];
    warn(new InvalidInput("a value changes", issues).message);
  }
  const unknown = await unknownFields(schema, value, output, strict);
  if (!unknown[0]) return json;
  if (!strict) {
    advise(`the field ${fieldName(unknown[0])} is stored, although its schema strips it`);
    return json;
  }
  const root = { value: JSON.parse(json) as unknown };
  for (const path of unknown) if (at(root.value, path) !== undefined) put(root, path, undefined);
  return JSON.stringify(root.value);
}
