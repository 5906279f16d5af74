// JSON that loses nothing silently.
import { InvalidInput } from "./errors.js";

export type Path = readonly PropertyKey[];

export const MAX_DEPTH = 200;

export const typeName = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1);

export function pathText(path: Path): string {
  return path.map((key, i) => (typeof key === "number" ? `[${key}]` : (i ? "." : "") + String(key))).join("");
}

/** Like JSON.stringify, but a value that would become null, {} or nothing is an error. */
export function stringify(value: unknown, subject: string): string {
  const path: PropertyKey[] = [];
  const message = loss(value, path, []);
  if (message) throw new InvalidInput(subject, [{ path: pathText(path), message }]);
  return JSON.stringify(value);
}

/** Says what JSON cannot carry, and leaves its place in `path`. */
function loss(value: unknown, path: PropertyKey[], parents: object[]): string | undefined {
  if (typeof value === "string") return value.isWellFormed() ? undefined : "the text has half of a surrogate pair";
  if (typeof value === "number") return Number.isFinite(value) ? undefined : `JSON has no ${value}`;
  if (typeof value === "boolean" || value === null) return undefined;
  if (typeof value === "bigint") return "JSON has no bigint; use a string";
  if (typeof value !== "object") return `JSON has no ${typeof value}`;
  if (ArrayBuffer.isView(value)) return "JSON has no bytes; use a string in base64";
  if (parents.includes(value)) return "it contains itself";
  if (parents.length > MAX_DEPTH) return "it is nested too deeply";

  parents.push(value);
  const fields = value as Record<string, unknown>;
  const type = typeName(value);
  let problem: string | undefined;
  if (type === "Date" && isNaN(Number(value))) problem = "the Date is invalid";
  else if (typeof fields.toJSON === "function") problem = loss((fields.toJSON as () => unknown)(), path, parents);
  else if (["String", "Number", "Boolean"].includes(type)) problem = loss(value.valueOf(), path, parents);
  else if (type !== "Object" && type !== "Array") problem = `JSON has no ${type}`;
  else {
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      if (fields[key] === undefined && typeof key === "string") continue;
      if (typeof key === "string" && !key.isWellFormed()) return "a key has half of a surrogate pair";
      path.push(key);
      problem = loss(fields[key], path, parents);
      if (problem) break;
      path.pop();
    }
  }
  parents.pop();
  return problem;
}
