// Cancels tasks by their unique value.
import { InvalidInput } from "./errors.js";
import { stateOf, type TaskState } from "./info.js";
import type { TaskRef } from "./options.js";
import * as r from "./rules.js";
import type { Task } from "./task.js";
import type { Transport } from "./transport.js";
import { report } from "./warnings.js";

/** What `cancelUnique` has done. */
export interface Cancelled {
  /** Each has the state that it had before. */
  readonly tasks: readonly (TaskRef & { readonly state: TaskState })[];
  /** Tasks are left, since the call ends after 10,000. */
  readonly more: boolean;
  /** A dead-letter queue that may have further ones: it is too long, or the caller may not cancel there. */
  readonly unsearchedQueue?: string;
}

type Query = Record<string, string> & { queue: string };

interface Page {
  tasks: { task: TaskRef; state: string }[];
  more: boolean;
  unsearchedQueue: string;
}

const MAX_PAGES = 100;

/** For each handle that `find` has returned, what it was asked for. */
export const foundBy = new WeakMap<TaskRef, Query>();

export function queryOf(call: string, task: { queue: string }, unique: string, options: object): Query {
  const { queue, kind, defaults } = r.object(task) as Partial<Task>;
  const rules = { queue: r.queueName, key: r.text, kind: r.text, unique: r.text };
  const query = r.render({ queue, kind, key: defaults?.key, ...options, unique }, rules);
  if (!query.unique || !query.queue) throw new InvalidInput(`${call} needs a task and a unique value`);
  return query as Query;
}

function post(transport: Transport, { queue, ...query }: Query, dryRun: boolean): Promise<Page> {
  const path = transport.path(queue, "/tasks:cancelUnique");
  return transport.request("POST", path, { ...query, dryRun }, { needs: ["cancel_unique"], once: dryRun });
}

export async function cancelUnique(transport: Transport, query: Query): Promise<Cancelled> {
  const tasks: Cancelled["tasks"][number][] = [];
  let more = true;
  let unsearchedQueue: string | undefined;
  for (let pages = 0; more && pages < MAX_PAGES; pages++) {
    const page = await post(transport, query, false);
    for (const item of page.tasks) tasks.push({ ...item.task, state: stateOf(item) });
    more = page.more;
    unsearchedQueue = page.unsearchedQueue || undefined;
  }
  if (more || unsearchedQueue)
    report(`cancelUnique may have left tasks in the queue ${unsearchedQueue ?? query.queue}`);
  return { tasks, more, unsearchedQueue };
}

/** Follows the cancellation of one task. It never rejects. */
export async function warnOfOthers(transport: Transport, handle: TaskRef): Promise<void> {
  const query = foundBy.get(handle);
  const page = query && (await post(transport, query, true).catch(() => undefined));
  const others = page?.tasks?.filter(({ task }) => task.id !== handle.id || task.queue !== handle.queue);
  if (!others?.length) return;
  const names = others.map((item) => `${item.task.id} (${stateOf(item)})`).join(", ");
  report(`other tasks with the unique value of ${handle.id} are not cancelled: ${names}; use client.cancelUnique`);
}
