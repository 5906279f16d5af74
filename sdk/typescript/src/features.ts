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

/** The fields of later features. */
const FIELDS = {
  onFailure: "failure_handlers",
  rateBurst: "rate_burst",
  childrenInherit: "parallel_waits",
  onCancel: "handled_failures",
  skipHandled: "handled_failures",
  keepStarted: "handled_failures",
  fromStep: "step_operations",
  limitDeadRuns: "step_operations",
  cost: "limits",
  limit: "limits",
  breaker: "limits",
};

interface Request {
  tasks?: { onFailure?: object }[];
  spec?: { task: { onFailure?: object } };
  config?: object;
}

/** Returns the further features that the fields of a request need. */
export function featuresOf(json = "{}"): string[] {
  const { spec, tasks = [spec?.task], config, ...fields } = JSON.parse(json) as Request;
  for (const task of tasks) Object.assign(fields, config, task, task?.onFailure);
  return Object.entries(FIELDS).flatMap(([name, feature]) => (name in fields ? feature : []));
}
