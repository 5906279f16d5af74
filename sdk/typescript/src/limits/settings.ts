// Checks the settings of a limit, and writes them as the server takes them.
import { InvalidInput } from "../errors.js";
import * as r from "../rules.js";

/** Such as "1200/m", "600k/m" or "50/10s". */
export type Rate = string;

/** A limit needs at least one of them. */
export interface LimitSettings {
  /** By the names that costs use, such as `{ requests: "1200/m", tokens: ["600k/m", "90M/d"] }`. */
  rates?: Readonly<Record<string, Rate | readonly Rate[]>>;
  /** Running tasks, over all of its queues. */
  concurrency?: number;
  /** When task after task fails, only probes are delivered until one succeeds. */
  breaker?: boolean;
}

const RATE =
  /^(\d+(?:_\d+)*(?:\.\d+)?)([kKMG]?) *\/ *(\d+(?:\.\d+)?)? *(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?)$/;
const EXPONENTS: Record<string, number> = { k: 3, K: 3, M: 6, G: 9 };

function rateOf(name: string, text: unknown): r.Fields {
  const found = typeof text === "string" ? RATE.exec(text.trim()) : null;
  r.expect(!!found, `a rate such as "1200/m", "600k/m" or "50/10s" for ${name}`, text);
  const [, digits = "", factor = "", count = "1", unit = ""] = found;
  const amount = Number(`${digits.replaceAll("_", "")}e${EXPONENTS[factor] ?? 0}`);
  return { name, amount, per: r.duration(count + unit.charAt(0)) };
}

const rates: r.Rule = (value) =>
  Object.entries(r.object(value)).flatMap(([name, given]) =>
    (Array.isArray(given) && given.length ? given : [given]).map((text) => rateOf(name, text)),
  );

const SETTINGS: r.Rules<LimitSettings> = { rates, concurrency: r.integer(0), breaker: r.flag };

export function configOf(settings: unknown): r.Fields {
  const config = r.render(settings, SETTINGS);
  if (!(config.rates as unknown[] | undefined)?.length && config.concurrency === undefined && !config.breaker) {
    throw new InvalidInput('a limit needs rates, such as { requests: "1200/m" }, a concurrency or a breaker');
  }
  return config;
}

/** The rule for the limits that a worker declares. */
export const declaredLimits: r.Rule = (value) => {
  for (const [name, settings] of Object.entries(r.object(value))) {
    r.queueName(name);
    configOf(settings);
  }
  return value;
};
