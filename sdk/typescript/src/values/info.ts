// What a codec can learn about a value.

/** What a stored value is to its task. Later releases may have more. */
export type ValueRole =
  "payload" | "result" | "checkpoint" | "step" | "signal" | "message" | "stream" | "log" | "error" | (string & {});

/** @internal They are small, and nothing would list their objects. */
export const NEVER_OFFLOADED: readonly ValueRole[] = ["stream", "log", "error"];

/** Says which task a value belongs to. A signal or a message belongs to the task that gets it. */
export interface ValueInfo {
  readonly role: ValueRole;
  readonly namespace: string;
  readonly queue: string;
  /** It can be empty for the payload of a new task. */
  readonly id: string;
  readonly kind: string;
  readonly key: string;
  readonly fairnessKey: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The tenant whose key encrypts the stored payload of the task, or "". */
  readonly tenant: string;
  /** The running task, for the payload of its child or its continuation. Either may yet inherit its fairness key. */
  readonly parent?: ValueInfo;
}

const ROLES_IN_JOURNAL: Record<string, ValueRole | undefined> = {
  STEP_TYPE_CHILD: "result",
  STEP_TYPE_GATHER: "result",
  STEP_TYPE_ADD: "result",
  STEP_TYPE_RECEIVE: "signal",
  STEP_TYPE_SIGNAL: "signal",
  STEP_TYPE_NEXT_MESSAGE: "message",
  STEP_TYPE_MESSAGE: "message",
};

/** @internal */
export const roleInJournal = (stepType: string): ValueRole => ROLES_IN_JOURNAL[stepType] ?? "step";

/** @internal */
export function valueInfo(role: ValueRole, namespace: string, queue: string, task: Partial<ValueInfo>): ValueInfo {
  const { id = "", kind = "", key = "", fairnessKey = "", headers = {}, tenant = "", parent } = task;
  return { role, namespace, queue, id, kind, key, fairnessKey, headers, tenant, ...(parent && { parent }) };
}
