// Records a gather, in parts if one request cannot hold its children.
import { hasReason, InvalidInput, type ServerError, ServerTooOld } from "../../errors.js";
import { fitting, MAX_ITEMS } from "../../transport.js";
import type { Store } from "./call.js";
import { OFFLOAD_ADVICE } from "./errors.js";
import { fieldsOf } from "./fields.js";
import { isRetrying } from "./journal.js";
import type { Run } from "./run.js";

/** In characters. It is the server's default limit of a request. */
const MAX_WHOLE = 16 << 20;

export interface Child {
  /** Its place in the handler's list. */
  index: number;
  json: string;
}

export const withChildren = (fields: string, children: Child[]): string =>
  `${fields},"children":[${children.map(({ json }) => json).join()}]`;

const sizeOf = ({ json }: Child): number => json.length;

const isTooLarge = (error: unknown): error is ServerError => hasReason(error, "REQUEST_TOO_LARGE");

/** It asks again, since the server may have been upgraded after the poll. */
async function takesParts(run: Run): Promise<boolean> {
  if (!run.recorder.parallel) return false;
  try {
    await run.require(["large_gathers"]);
    return true;
  } catch (error) {
    if (error instanceof ServerTooOld) return false;
    throw error;
  }
}

/** For a server that takes no parts. */
async function recordWhole(fields: string, children: Child[], store: Store): Promise<void> {
  const advice = "upgrade the server, or gather them in several steps";
  if (children.length > MAX_ITEMS) {
    throw new InvalidInput(`it has ${children.length} children, but this server allows 1,000; ${advice}`);
  }
  try {
    await store(withChildren(fields, children));
  } catch (error) {
    if (!isTooLarge(error) || children.length < 2) throw error;
    throw new InvalidInput(`this server needs all its children in one request: ${error.detail}; ${advice}`);
  }
}

/** Halves the parts for as long as the server finds them too large. Its limits are settings, and count headers too. */
async function recordParts(run: Run, fields: string, children: Child[], store: Store): Promise<void> {
  let most = MAX_ITEMS;
  for (let offset = 0; offset < children.length;) {
    const rest = children.slice(offset, offset + most);
    const part = rest.slice(0, fitting(rest, sizeOf));
    const place = fieldsOf({ childrenTotal: children.length, childrenOffset: offset });
    const partial = offset + part.length < children.length;
    run.job.throwIfAborted();
    try {
      if (!isRetrying(await store(withChildren(`${fields},${place}`, part), { partial }))) return;
      offset += part.length;
    } catch (error) {
      if (!isTooLarge(error)) throw error;
      if (part.length === 1) {
        throw new InvalidInput(`the child at index ${part[0]?.index} is too large: ${error.detail}; ${OFFLOAD_ADVICE}`);
      }
      most = Math.ceil(part.length / 2);
    }
  }
  throw new Error("the server has not started a gather after its last part");
}

/** With `resumes`, the journal has some of the children, and they are the first in the list. */
export async function recordGather(
  run: Run,
  fields: string,
  children: Child[],
  resumes: boolean,
  store: Store,
): Promise<void> {
  const size = children.reduce((sum, child) => sum + sizeOf(child), 0);
  const mayFit = !resumes && children.length <= MAX_ITEMS && size <= MAX_WHOLE;
  if (!run.serverHas("large_gathers") && (mayFit || !(await takesParts(run)))) {
    return recordWhole(fields, children, store);
  }
  try {
    // In one record, no child starts unless all are valid.
    if (mayFit) return void (await store(withChildren(fields, children)));
  } catch (error) {
    if (!isTooLarge(error) || !children.length) throw error;
  }
  await recordParts(run, fields, children, store);
}
