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

/** It differs from having no schema in that its type says what becomes of a Date. */
const ONLY_TYPED: Schema = { ...UNCHECKED };

export const checksNothing = (schema: Schema): boolean => schema["~standard"].vendor === "switchyard";

/** A Date in JSON. */
export const DATE = /\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)/;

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
  return ONLY_TYPED as Schema<T, Travelled<T>>;
}

export const pathOf = (issue: SchemaIssue): Path =>
  Array.from(issue.path ?? [], (step) => (typeof step === "object" ? step.key : step));

export const at = (value: unknown, path: Path): unknown =>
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
export async function validate(schema: Schema, value: unknown, maybeNothing = true): Promise<Validation<unknown>> {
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

/** Replaces a part of `root.value`. */
export function put(root: { value: unknown }, path: Path, part: unknown): void {
  const steps = ["value", ...path];
  Reflect.set(at(root, steps.slice(0, -1)) as object, steps.at(-1) as PropertyKey, part);
}

/** Returns a copy with Dates for the texts that stand for one, or undefined if there are none. */
function withDates(part: unknown): unknown {
  const json = JSON.stringify(part) ?? "";
  if (!DATE.test(json)) return undefined;
  return JSON.parse(json, (_, text: unknown) =>
    typeof text === "string" && DATE.test(text) && !isNaN(Date.parse(text)) ? new Date(text) : text,
  );
}

/**
 * Returns the schema's output for parsed JSON, which it may change. Where the schema refuses a part, it is offered what
 * that may stand for: a Date, or the empty list that Go writes as null. A sender passes what it has `sent`.
 */
export async function read(
  schema: Schema,
  value: unknown,
  subject: string,
  sent?: { value: unknown },
): Promise<unknown> {
  if (checksNothing(schema)) return value;
  const maybeNothing = sent?.value === undefined;
  const first = await validate(schema, value, maybeNothing);
  if (!first.issues) return first.value;

  let issues = Array.from(first.issues, (issue) => ({ path: pathOf(issue), message: issue.message }));
  const root = { value };
  let mended = false;
  for (const { path } of issues) {
    const part = at(root.value, path);
    const meant = part === null && !sent ? [] : withDates(part);
    if (meant) put(root, path, meant);
    mended ||= !!meant;
  }
  if (mended) {
    const second = await validate(schema, root.value, maybeNothing);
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
