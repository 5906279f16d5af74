// What a worker's requests look like. Tests that drain a server send the same.
import { seconds } from "../rules.js";
import { isEncoded } from "../values/texts.js";
import type * as wire from "../wire.js";
import type { Hold, Outcome } from "./messages.js";

// What one poll may list.
const MAX_KINDS = 100;
const MAX_KIND_BYTES = 2000;

export const JOURNAL_VERSION = 2;

/** A request fails as a whole if one of its partitions is down. The tokens of one partition begin alike. */
export const partitionOf = (leaseToken: string): string => leaseToken.slice(0, 8);

const STEP_FEATURES = [
  "steps",
  "parallel_waits",
  "messages",
  "failed_steps",
  "wait_addresses",
  "finish_steps",
  "renamed_steps",
  "run_warnings",
  "large_gathers",
  "limits",
];

/** Returns what a poll says to a server with these features, and what the steps of its tasks have to do without. */
export function stepSupport(features: string[]): { journalVersion?: number; missingFeatures?: string[] } {
  const missing = STEP_FEATURES.filter((name) => !features.includes(name));
  return {
    journalVersion: features.includes("parallel_waits") ? JOURNAL_VERSION : undefined,
    missingFeatures: missing.length ? missing : undefined,
  };
}

export interface Ended {
  task: Pick<wire.Leased, "leaseToken" | "missingFeatures">;
  outcome: Outcome;
}

/** Splits kinds into groups that one poll can ask for. */
export function kindGroups(kinds: Iterable<string>): string[][] {
  const groups: string[][] = [];
  for (const kind of [...kinds].sort()) {
    const last = groups.at(-1);
    if (last && last.length < MAX_KINDS && Buffer.byteLength([...last, kind].join()) < MAX_KIND_BYTES) last.push(kind);
    else groups.push([kind]);
  }
  return groups;
}

export function actionOf({ verdict }: Outcome): "complete" | "release" | "fail" {
  return verdict === "completed" ? "complete" : verdict === "failed" || verdict === "dead" ? "fail" : "release";
}

/** Returns what takes the place of an outcome that has come too late. */
export function timedOut(timeout: number, { verdict, returned, error }: Outcome): Outcome {
  const late = returned || verdict === "completed" ? ", although the handler went on to return normally" : "";
  const message = `took longer than its timeout of ${timeout / 1000}s${late}`;
  const details = isEncoded(error) ? error?.details : undefined; // They have the stack.
  return { verdict: "failed", imposed: true, error: { type: "Timeout", message, stack: error?.stack, details } };
}

export const unreadWarning = ({ kind, id }: wire.Leased, count: number): string =>
  `${kind} ${id} has completed with ${count} unread ${count === 1 ? "message" : "messages"}; end it with steps.tryFinish`;

export const isLast = (task: wire.Leased, { verdict }: Outcome): boolean =>
  verdict === "dead" || (verdict === "failed" && task.attempt === task.maxAttempts);

export const covers = ({ fairnessKey }: Hold, task: wire.Leased): boolean =>
  fairnessKey === undefined || fairnessKey === (task.fairnessKey ?? "");

export const holdBody = ({ hold, delay = 0 }: Outcome): object => ({ ...hold, duration: seconds(delay) });

const tokensOf = (ended: Ended[]): string[] => ended.map(({ task }) => task.leaseToken);

export function completionBody(ended: Ended[]): string {
  // The work is done, so it counts even if the lease ran out in an outage, unless another worker has the task.
  const head = JSON.stringify({ leaseTokens: tokensOf(ended), acceptExpired: true });
  if (!ended.some(({ outcome }) => outcome.result)) return head;
  const results = ended.map(({ outcome }) => (outcome.result ? `{"json":${outcome.result}}` : "{}"));
  return `${head.slice(0, -1)},"results":[${results.join()}]}`;
}

/** Returns the request for outcomes that have one action, and for a release one delay. */
export function reportBody(ended: Ended[]): string | object {
  const { outcome: first } = ended[0] as Ended;
  switch (actionOf(first)) {
    case "complete":
      return completionBody(ended);
    case "release":
      return { leaseTokens: tokensOf(ended), delay: first.delay ? seconds(first.delay) : undefined };
    case "fail":
      return {
        failures: ended.map(({ task, outcome: { error, verdict, delay, failedStep } }) => ({
          leaseToken: task.leaseToken,
          errorParts: error,
          failedStep: task.missingFeatures?.includes("failed_steps") ? undefined : failedStep,
          notRetryable: verdict === "dead",
          retryDelay: delay === undefined ? undefined : seconds(delay),
        })),
      };
  }
}

/** A task in its last retry gets no batch, so that it cannot die of another task. But a server's batch stays whole. */
export const isLastRetry = ({ attempt, maxAttempts, batch }: wire.Leased): boolean =>
  batch === undefined && attempt !== 1 && attempt === maxAttempts;
