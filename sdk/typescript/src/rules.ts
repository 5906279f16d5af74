// Checks options, and writes them as the server takes them.
import { InvalidInput, messageOf } from "./errors.js";
import { typeName } from "./json.js";

type Span = `${number}${"ms" | "s" | "m" | "h" | "d"}`;

/** Milliseconds, or a text such as "30s", "1h30m" or "7d". */
export type Duration = number | Span | `${Span}${Span}`;

export type Fields = Record<string, unknown>;
export type Rule<T = unknown> = (value: unknown) => T;
export type Rules<T> = { readonly [Name in keyof T]-?: Rule };

const UNITS: Record<string, number> = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
const SPAN = /(\d+(?:\.\d+)?)(ms|s|m|h|d)/g;
/** A timer that is set for longer fires at once. */
export const MAX_TIMER = 2 ** 31 - 1;

export function expect(ok: boolean, wanted: string, value: unknown): asserts ok {
  if (ok) return;
  const plain = ["number", "boolean", "bigint", "undefined"].includes(typeof value) ? String(value) : undefined;
  const shown = typeof value === "string" ? JSON.stringify(value.slice(0, 60)) : plain;
  throw new InvalidInput(`expected ${wanted}, got ${shown ?? typeName(value)}`);
}

export function milliseconds(value: unknown): number {
  if (typeof value === "number" && Number.isFinite(value)) return value;
  const ok = typeof value === "string" && value !== "" && !value.replace(SPAN, "");
  expect(ok, 'milliseconds as a number, or a text such as "30s"', value);
  return [...value.matchAll(SPAN)].reduce((sum, [, n, unit = ""]) => sum + Number(n) * (UNITS[unit] ?? 0), 0);
}

/** Reads the HTTP header Retry-After, which has seconds or a date. For anything else it returns NaN. */
export function retryAfter(header: string, now: number): number {
  if (/^\s*\d+(\.\d+)?\s*$/.test(header)) return Number(header) * 1000;
  // The oldest form of the date does not name its zone.
  return /\d:\d\d:\d/.test(header) ? Math.max(Date.parse(header.replace(/ \d{4}$/, "$& GMT")) - now, 0) : NaN;
}

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(6)}s`;

export const span: Rule<number> = (value) => {
  const ms = milliseconds(value);
  expect(ms >= 0, "a duration that is not negative", value);
  return ms;
};

export const positiveSpan: Rule<number> = (value) => {
  const ms = milliseconds(value);
  expect(ms >= 0.001, "a duration above 0, or none for the default", value);
  return ms;
};

export const duration: Rule<string> = (value) => seconds(span(value));
export const positiveDuration: Rule<string> = (value) => seconds(positiveSpan(value));
/** A delay is often computed from a time, which may have passed. */
export const delay: Rule<string> = (value) => seconds(Math.max(milliseconds(value), 0));

export const text: Rule<string> = (value) => {
  expect(typeof value === "string", "a string", value);
  expect(value.isWellFormed(), "a string without half of a surrogate pair", value);
  return value;
};

export const flag: Rule<boolean> = (value) => {
  expect(typeof value === "boolean", "true or false", value);
  return value;
};

export const number: Rule<number> = (value) => {
  expect(typeof value === "number" && value >= 0 && value < Infinity, "a number from 0 on", value);
  return value;
};

export const callable: Rule = (value) => {
  expect(typeof value === "function", "a function", value);
  return value;
};

export const object: Rule<Fields> = (value) => {
  expect(typeName(value) === "Object", "an object", value);
  return value as Fields;
};

export const signal: Rule = (value) => {
  expect(typeof (value as AbortSignal).throwIfAborted === "function", "an AbortSignal", value);
  return value;
};

export const moment: Rule<string> = (value) => {
  expect(typeof (value as Date).getTime === "function" && !isNaN((value as Date).getTime()), "a valid Date", value);
  return (value as Date).toISOString();
};

export const queueName: Rule<string> = (value) => {
  expect(/^(?!\.\.?$)[\w.~-]+$/.test(text(value)), "a name of letters, digits and . _ ~ -", value);
  return value as string;
};

export const uuid: Rule<string> = (value) => {
  expect(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text(value)), "a UUID (other IDs go in `unique`)", value);
  return (value as string).toLowerCase();
};

export function integer(min: number, max = Infinity, wanted = `a whole number from ${min} on`): Rule<number> {
  return (value) => {
    expect(Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max, wanted, value);
    return value as number;
  };
}

/** Without a prefix, the name stays as it is. With one, it becomes that of the server's enum. */
export function choice(names: string[], prefix = ""): Rule<string> {
  return (value) => {
    expect(typeof value === "string" && names.includes(value), `one of ${names.join(", ")}`, value);
    return prefix ? prefix + value.toUpperCase() : value;
  };
}

export function list<T>(rule: Rule<T>): Rule<T[]> {
  return (value) => {
    expect(Array.isArray(value), "an array", value);
    return Array.from(value, rule);
  };
}

export function record<T>(rule: Rule<T>): Rule<Record<string, T>> {
  return (value) => Object.fromEntries(Object.entries(object(value)).map(([name, part]) => [text(name), rule(part)]));
}

/** What people who come from BullMQ type. The advice applies where its `option` exists, or else everywhere. */
const OTHER_NAMES: Record<string, { option?: string; advice?: string } | undefined> = {
  attempts: { option: "maxAttempts" },
  backoff: { option: "retry" },
  connection: { option: "address" },
  deduplication: { option: "unique" },
  jobId: {
    option: "unique",
    advice: "unique: value, which holds until the task ends, or unique: { value, window }, and client.find",
  },
  limiter: { advice: "client.queues.create(queue, { rateLimit })" },
  lockDuration: { option: "leaseTime" },
  name: { option: "kind" },
  parent: { option: "after" },
  pattern: { option: "cron" },
  removeOnComplete: { option: "keepCompleted", advice: "keepCompleted only to keep tasks" },
  removeOnFail: { advice: "client.queues.create(queue, { deadMaxAge })" },
  repeat: { advice: "task.schedule()" },
  tz: { option: "timeZone" },
};

/** Returns the options that are set. A misspelt one is an error, so that it is never silently left out. */
export function render(options: unknown, rules: Record<string, Rule | undefined>): Fields {
  const fields: Fields = {};
  for (const [name, value] of Object.entries(object(options))) {
    const rule = Object.hasOwn(rules, name) ? rules[name] : undefined;
    if (!rule) {
      const other = Object.hasOwn(OTHER_NAMES, name) ? OTHER_NAMES[name] : undefined;
      const hint = other && (!other.option || other.option in rules) ? (other.advice ?? other.option) : undefined;
      throw new InvalidInput(`there is no option ${name}; use ${hint ?? Object.keys(rules).join(", ")}`);
    }
    try {
      if (value != null) fields[name] = rule(value);
    } catch (error) {
      throw Object.assign(new InvalidInput("invalid option", [{ path: name, message: messageOf(error) }]), {
        ofOption: true,
      });
    }
  }
  return fields;
}
