// An erasure as programs see it.
import { brand, SwitchyardError } from "../errors.js";
import { date } from "../info.js";

/** Once it is cleaning, no answer has the tasks. Once it is done, no file has them. Only a dry run can fail. */
export type ErasureState = "running" | "cleaning" | "done" | "stopping" | "stopped" | "failed";

/** Something that an erasure has left, and that may belong to what it was to erase. */
export interface ErasureGap {
  /** A name such as "unreadable" or "added_later". Every erasure has the gap "outside". */
  readonly reason: string;
  readonly queue: string;
  readonly count: number;
  /** It tells people what to do. */
  readonly description: string;
  /** Up to 20 of its tasks, if it is about tasks. */
  readonly taskIds: readonly string[];
}

/** A member of the store that has yet to clean its files. */
export interface PendingMember {
  readonly replicaSet: string;
  readonly member: string;
  readonly status: string;
}

/** The progress or the outcome of an erasure. It never has the filter. */
export interface Erasure {
  readonly id: string;
  readonly state: ErasureState;
  readonly dryRun: boolean;
  readonly historyOnly: boolean;
  /** The tasks that it has erased, or in a dry run would. */
  readonly erased: number;
  /** How many of those had not ended. */
  readonly cancelled: number;
  /** How many of those were not selected, but are children, failure handlers or dead letters of tasks that were. */
  readonly related: number;
  /** The number of offloaded objects that the tasks named; see `Erasures.objects`. */
  readonly objects: number;
  readonly gaps: readonly ErasureGap[];
  readonly pending: readonly PendingMember[];
  /** What holds it up at the moment, or why it has failed. */
  readonly problem: string;
  /** It reads the namespace in passes, each of about `total` tasks. The current one has `examined` so many. */
  readonly pass: number;
  readonly examined: number;
  readonly total: number;
  /** The SHA-256 of the selection. The audit log has the same. */
  readonly digest: string;
  readonly startedBy: string;
  readonly startedAt: Date;
  readonly erasedAt?: Date;
  readonly endedAt?: Date;
}

/** An erasure was stopped, or a dry run has failed. `erasure` says how far it got. */
export class ErasureIncomplete extends SwitchyardError {
  static {
    brand(this, "ErasureIncomplete");
  }

  constructor(readonly erasure: Erasure) {
    super(`erasure ${erasure.id} ${erasure.state === "stopped" ? "was stopped" : `has failed: ${erasure.problem}`}`);
  }
}

type Counts = "erased" | "cancelled" | "related" | "objects" | "examined" | "total";
type Same = "id" | "dryRun" | "historyOnly" | "pending" | "problem" | "pass" | "digest" | "startedBy";

/** @internal */
export interface WireErasure extends Pick<Erasure, Same>, Record<Counts | "state" | "startedAt", string> {
  gaps: (Omit<ErasureGap, "count"> & { count: string })[];
  erasedAt?: string;
  endedAt?: string;
}

/** @internal */
export function erasureOf(raw: WireErasure): Erasure {
  return {
    id: raw.id,
    state: raw.state.replace("ERASURE_STATE_", "").toLowerCase() as ErasureState,
    dryRun: raw.dryRun,
    historyOnly: raw.historyOnly,
    erased: Number(raw.erased),
    cancelled: Number(raw.cancelled),
    related: Number(raw.related),
    objects: Number(raw.objects),
    gaps: raw.gaps.map(({ reason, queue, count, description, taskIds }) => ({
      reason: reason.replace("ERASURE_GAP_REASON_", "").toLowerCase(),
      queue,
      count: Number(count),
      description,
      taskIds,
    })),
    pending: raw.pending,
    problem: raw.problem,
    pass: raw.pass,
    examined: Number(raw.examined),
    total: Number(raw.total),
    digest: raw.digest,
    startedBy: raw.startedBy,
    startedAt: new Date(raw.startedAt),
    erasedAt: date(raw.erasedAt),
    endedAt: date(raw.endedAt),
  };
}
