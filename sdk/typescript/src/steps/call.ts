import type { TaskHandle } from "../handle.js";
import * as r from "../rules.js";
import type { Call } from "../transport.js";

export const STEPS: Call = { needs: ["steps"] };

export function handleOf(value: TaskHandle): TaskHandle {
  r.expect(typeof (value as Partial<TaskHandle> | null)?.call === "function", "the handle of a task", value);
  return value;
}

export function get<T>(handle: TaskHandle, what: string, fields: Record<string, string>, call?: Call): Promise<T> {
  const query = new URLSearchParams({ key: handleOf(handle).key, ...fields });
  return handle.call(`/${what}?${query.toString()}`, undefined, { ...STEPS, ...call });
}
