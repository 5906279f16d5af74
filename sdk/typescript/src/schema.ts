// Validation with any Standard Schema. A schema's input travels, and whoever reads it gets the schema's output.
import { InvalidInput, messageOf } from "./errors.js";
import { type Path, pathText } from "./json.js";

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Validation<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** A Standard Schema (https://standardschema.dev), such as those of zod, valibot and ArkType. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type InputOf<S extends Schema> = NonNullable<S["~standard"]["types"]>["input"];
export type OutputOf<S extends Schema> = NonNullable<S["~standard"]["types"]>["output"];

export const UNCHECKED: Schema = {
  "~standard": { version: 1, vendor: "switchyard", validate: (value) => ({ value }) },
};

/** What is read when T was written: a Date has become a string. */
export type Travelled<T> = T extends { toJSON(): infer Json }
  ? Json
  : T extends string | number | boolean
    ? T
    : T extends object
      ? { [Key in keyof T]: Travelled<T[Key]> }
      : T;

/** A schema that only gives a type. Values must still be JSON. */
export function unchecked<T>(): Schema<T, Travelled<T>> {
  return UNCHECKED as Schema<T, Travelled<T>>;
}

const pathOf = (issue: SchemaIssue): Path =>
  Array.from(issue.path ?? [], (step) => (typeof step === "object" ? step.key : step));

const at = (value: unknown, path: Path): unknown =>
  path.reduce((part, key) => (part != null && Object.hasOwn(part, key) ? (part as never)[key] : undefined), value);

interface Zod {
  safeParseAsync?(value: unknown): Promise<{ data?: unknown; error?: { issues: readonly SchemaIssue[] } }>;
}

async function apply(schema: Schema & Zod, value: unknown): Promise<Validation<unknown>> {
  if (schema["~standard"].vendor !== "zod" || !schema.safeParseAsync) return schema["~standard"].validate(value);
  // Zod's `validate` starts an async refinement twice, and leaves the first promise unhandled.
  const { data, error } = await schema.safeParseAsync(value);
  return error ? { issues: error.issues } : { value: data };
}

/** The language throws these for a value that it cannot take, as in new URL(). With a cause, a fetch has failed. */
const isAboutValue = (error: unknown): boolean =>
  [TypeError, SyntaxError, RangeError, URIError].some((type) => error instanceof type && !error.cause);

/** With `maybeNothing`, the value may stand for undefined. */
async function validate(schema: Schema, value: unknown, maybeNothing = true): Promise<Validation<unknown>> {
  try {
    const outcome = await apply(schema, value);
    if (!outcome.issues || !maybeNothing) return outcome;
    // JSON has no undefined, so it is written as an empty payload or as no result.
    const empty = value === null || (typeof value === "object" && JSON.stringify(value) === "{}");
    const again = empty && (await apply(schema, undefined).catch(() => outcome));
    return again && !again.issues ? again : outcome;
  } catch (error) {
    if (!isAboutValue(error)) throw error;
    return { issues: [{ message: messageOf(error) }] };
  }
}

/** Checks `json` as its reader will, which is stricter than checking the `original`. */
export async function check(schema: Schema, json: string, original: unknown, subject: string): Promise<void> {
  if (schema === UNCHECKED) return;
  const { issues } = await validate(schema, JSON.parse(json), original === undefined);
  if (!issues) return;
  throw new InvalidInput(
    subject,
    Array.from(issues, (issue) => {
      const path = pathOf(issue);
      const hint =
        at(original, path) instanceof Date ? " (a Date travels as a string, so the schema must take one)" : "";
      return { path: pathText(path), message: issue.message + hint };
    }),
  );
}

/** Returns the schema's output for a stored value, which it may change. */
export async function read(schema: Schema, value: unknown, subject: string): Promise<unknown> {
  if (schema === UNCHECKED) return value;
  const first = await validate(schema, value);
  if (!first.issues) return first.value;

  // Go writes an empty list as null.
  let issues = Array.from(first.issues, (issue) => ({ path: pathOf(issue), message: issue.message }));
  const nulls = issues.filter(({ path }) => at(value, path) === null);
  if (nulls.length) {
    const root = { value };
    for (const { path } of nulls) {
      const [key = "", ...parents] = ["value", ...path].reverse();
      Reflect.set(at(root, parents.reverse()) as object, key, []);
    }
    const second = await validate(schema, root.value);
    if (!second.issues) return second.value;
    const left = new Set(Array.from(second.issues, (issue) => pathText(pathOf(issue))));
    const same = issues.filter(({ path }) => left.has(pathText(path)));
    if (same.length) issues = same;
  }
  throw new InvalidInput(
    subject,
    issues.map(({ path, message }) => ({ path: pathText(path), message })),
  );
}
