// Compares a stored value with a schema's output. That is cheap, and clears most values without a second run of the schema.
import { MAX_DEPTH } from "../../json.js";
import { isPlain } from "../../losses.js";

/** Whether the parts of the output can be compared with those of the value. */
export const isAligned = (value: object, output: unknown): output is Record<string, unknown> =>
  isPlain(output) && Array.isArray(value) === Array.isArray(output);

export const partOf = (output: Record<string, unknown>, key: string | number): unknown =>
  Object.hasOwn(output, key) ? output[key] : undefined;

function collect(value: unknown, output: unknown, path: string[], gaps: Set<string>): void {
  if (value === output || !isPlain(value) || path.length >= MAX_DEPTH) return;
  const aligned = isAligned(value, output);
  const isList = Array.isArray(value);
  for (const key of isList ? value.keys() : Object.keys(value)) {
    const part = aligned ? partOf(output, key) : undefined;
    if (part === value[key]) continue;
    path.push(isList ? "*" : String(key));
    if (part === undefined && !isList) gaps.add(path.join("."));
    collect(value[key], part, path, gaps);
    path.pop();
  }
}

/** Lists the fields that are not at their place in the output: dropped, or moved by a transform. It is empty if none is. */
export function gapsOf(value: unknown, output: unknown): string {
  const gaps = new Set<string>();
  collect(value, output, [], gaps);
  return gaps.size ? JSON.stringify([...gaps]) : "";
}
