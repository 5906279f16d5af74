// What this package needs of a server. One without a feature rejects the fields and paths that belong to it.
export const FEATURES = [
  "results",
  "progress",
  "watch_leases",
  "timeouts",
  "error_parts",
  "only_kinds",
  "schedule_owners",
];

type Spec = { onFailure?: unknown } | undefined;

interface Request {
  tasks?: Spec[];
  spec?: { task: Spec };
  config?: { rateBurst?: unknown };
}

/** Returns the further features that the fields of a request need. */
export function featuresOf(json = "{}"): string[] {
  const { spec, tasks = [spec?.task], config } = JSON.parse(json) as Request;
  if (tasks.some((task) => task?.onFailure)) return ["failure_handlers"];
  return config?.rateBurst === undefined ? [] : ["rate_burst"];
}
