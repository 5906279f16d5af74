// What the transport has to know about each call of the HTTP API.
const REPORTS = ["tasks:complete", "tasks:fail", "tasks:release", "tasks:extend", "tasks:record", "tasks:journal"];
const URGENT = new Set([...REPORTS, "tasks:watch", "tasks:stream", "tasks:progress", "tasks:resume", "polls:abandon"]);
const IDEMPOTENT = new Set([...REPORTS, "tasks:add"]);

const callOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);

/** A lease depends on the call, so it never waits for the retry budget. */
export const urgent = (path: string): boolean => URGENT.has(callOf(path));

/** Getting the request twice does no harm. */
export const idempotent = (method: string, path: string): boolean =>
  method === "GET" || IDEMPOTENT.has(callOf(path)) || /\/tasks\/[^/]+:(cancel|signal)$/.test(path);
