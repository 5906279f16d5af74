// Reads what a batch handler has returned.
import { isMap, isNativeError } from "node:util/types";
import type { BatchItem } from "../batch-handler.js";
import { typeName } from "../json.js";

/** Returns an outcome for each item. It waits for all promises first, so that no work goes on beside a retry. */
export async function outcomesOf(
  kind: string,
  items: readonly BatchItem[],
  returned: unknown,
): Promise<PromiseSettledResult<unknown>[]> {
  const invalid = (problem: string): Error =>
    Object.assign(new Error(`the batch handler of ${kind} has returned ${problem}`), { name: "InvalidBatchResult" });
  if (returned == null) return items.map(() => ({ status: "fulfilled", value: undefined }));
  if (isMap(returned)) {
    // Each entry is awaited once, since a query builder runs its query at every `then`.
    const byItem = new Map<unknown, Promise<unknown>>();
    for (const [item, entry] of returned) byItem.set(item, resultOf(entry));
    await Promise.allSettled(byItem.values());
    if (items.filter((item) => byItem.has(item)).length < byItem.size)
      throw invalid("a Map with a key that is not one of its items");
    return Promise.allSettled(items.map((item) => Promise.resolve(byItem.get(item))));
  }
  if (!Array.isArray(returned)) {
    throw invalid(`${typeName(returned)}; return nothing, an array with an outcome for each item, or a Map by item`);
  }
  const outcomes = await Promise.allSettled(returned.map(resultOf));
  if (outcomes.length !== items.length) throw invalid(`${outcomes.length} outcomes for ${items.length} items`);
  return outcomes;
}

/** An error from another realm, as in Jest, is no instance of this one's Error. */
export const isError = (value: unknown): value is Error => value instanceof Error || isNativeError(value);

function isSettled(value: unknown): value is PromiseSettledResult<unknown> {
  if (typeof value !== "object" || !value || !("status" in value) || Object.keys(value).length !== 2) return false;
  return (value.status === "fulfilled" && "value" in value) || (value.status === "rejected" && "reason" in value);
}

async function resultOf(entry: unknown): Promise<unknown> {
  let value = await entry;
  if (isSettled(value)) {
    if (value.status === "rejected") throw value.reason;
    value = value.value;
  }
  if (isError(value)) throw value;
  return value;
}
