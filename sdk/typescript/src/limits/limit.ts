// What the server knows of a limit.
import { date } from "../info.js";
import { ms } from "../wire.js";

/** A quota that no window of its period exceeds. */
export interface LimitRate {
  readonly name: string;
  readonly amount: number;
  /** In milliseconds. */
  readonly per: number;
  /** How much of the amount counts against the present window. */
  readonly used: number;
}

/** The tasks of one fairness key in one queue. */
export interface LimitUser {
  readonly queue: string;
  readonly fairnessKey: string;
  /** Its part of all recent use, from 0 to 1. */
  readonly share: number;
  readonly tasksPerSecond: number;
  readonly waiting: boolean;
}

export interface Limit {
  readonly name: string;
  readonly rates: readonly LimitRate[];
  readonly concurrency?: number;
  /** The state of its breaker, if it has one. */
  readonly breaker?: "passing" | "stopped" | "recovering";
  readonly queues: readonly string[];
  readonly running: number;
  /** Tasks wait for it, although workers are free. */
  readonly waiting: boolean;
  readonly heldUntil?: Date;
  /** Who has used it or waited for it in about the last minute, the largest share first. */
  readonly users: readonly LimitUser[];
  /** All that the HTTP API returns. */
  readonly raw: Record<string, unknown>;
}

interface WireRate {
  name: string;
  amount: number;
  per: string;
}

export interface WireLimit {
  name: string;
  queues?: string[];
  config: { rates?: WireRate[]; concurrency?: number; breaker?: boolean };
  status?: {
    rates?: { rate: WireRate; used?: number }[];
    running?: number;
    waiting?: boolean;
    heldUntil?: string;
    breaker?: string;
    users?: LimitUser[];
  };
}

const BREAKER: Record<string, Limit["breaker"]> = {
  BREAKER_STATE_STOPPED: "stopped",
  BREAKER_STATE_RECOVERING: "recovering",
};

export function limitOf(raw: WireLimit): Limit {
  const { name, queues = [], config, status } = raw;
  const usedOf = ({ name, per }: WireRate): number =>
    status?.rates?.find(({ rate }) => rate.name === name && rate.per === per)?.used ?? 0;
  const limit = {
    name,
    rates: (config.rates ?? []).map((rate) => ({ ...rate, per: ms(rate.per), used: usedOf(rate) })),
    concurrency: config.concurrency,
    breaker: config.breaker ? (BREAKER[status?.breaker ?? ""] ?? "passing") : undefined,
    queues,
    running: status?.running ?? 0,
    waiting: !!status?.waiting,
    heldUntil: date(status?.heldUntil),
    users: status?.users ?? [],
  };
  return Object.defineProperty(limit, "raw", { value: raw }) as typeof limit & Pick<Limit, "raw">;
}
