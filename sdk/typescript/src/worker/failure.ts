// Describes what a handler has thrown, for the server.
import { messageOf, typeOf } from "../errors.js";
import { stringify } from "../json.js";
import { StepFailed } from "../steps/errors.js";
import { NotRetryable, RetryAfter } from "../verdicts.js";
import type * as wire from "../wire.js";
import { fit, MAX_TEXT } from "./text.js";

const MAX_TYPE = 60;
const MAX_ERRORS = 20;
/** Other fields stay out, since those of HTTP clients' errors hold credentials. */
const CODES = ["code", "errno", "syscall", "status", "statusCode", "address", "port"];

const isResponse = (error: unknown): error is Response => Object.prototype.toString.call(error) === "[object Response]";

/** It works even if reading the error throws. */
export function partsOf(error: unknown): wire.ErrorParts {
  try {
    const verdict = error instanceof NotRetryable || error instanceof RetryAfter ? error : undefined;
    const origin = verdict?.cause ?? error;
    const family = familyOf(error);
    const details = verdict?.details === undefined ? [...family.keys()].map(codesOf).find(Boolean) : verdict.details;
    return {
      type: (verdict?.type || (isResponse(origin) ? "Response" : typeOf(origin))).slice(0, MAX_TYPE).toWellFormed(),
      message: fit(textOf(error) || [...family.keys()].map(textOf).find(Boolean) || ""),
      stack: fit([...family].map(([member, relation]) => relation + stackOf(member)).join("\n")),
      details: details === undefined ? undefined : detailsOf(details),
    };
  } catch {
    return { type: "Error", message: fit(messageOf(error)) };
  }
}

/** Returns the name of the step whose failure has led to an error, or "". It works even if reading the error throws. */
export function failedStepOf(error: unknown): string {
  try {
    return [...familyOf(error).keys()].find((member) => member instanceof StepFailed)?.step ?? "";
  } catch {
    return "";
  }
}

/** Returns an error, its causes and its inner errors, each with the words that introduce it. */
export function familyOf(member: unknown, relation = "", family = new Map<unknown, string>()): Map<unknown, string> {
  if (member == null || family.has(member) || family.size >= MAX_ERRORS) return family;
  family.set(member, relation);
  const { cause, errors, error, suppressed } = member as Record<string, unknown>;
  const inner: unknown[] = Array.isArray(errors) ? errors : suppressed ? [error, suppressed] : [];
  for (const one of inner.slice(0, MAX_ERRORS / 2)) familyOf(one, "Inner error: ", family);
  return familyOf(cause, "Caused by: ", family);
}

function textOf(error: unknown): string {
  if (!isResponse(error)) return messageOf(error);
  return ["HTTP", error.status, error.statusText, error.url.replace(/\?.*/, "")].filter(Boolean).join(" ");
}

function codesOf(error: unknown): object | undefined {
  const fields = CODES.map((name) => [name, (error as Record<string, unknown>)[name]] as const);
  const codes = fields.filter(([, value]) => typeof value === "string" || Number.isFinite(value));
  return codes.length ? Object.fromEntries(codes) : undefined;
}

function stackOf(error: unknown): string {
  const { stack } = error as { stack?: unknown };
  if (typeof stack !== "string") return textOf(error);
  const codes = codesOf(error);
  return codes ? `${stack}\n    ${JSON.stringify(codes)}` : stack;
}

function detailsOf(details: unknown): wire.Value {
  try {
    const json = stringify(details, "the details are not JSON");
    return json.length <= MAX_TEXT ? { json: JSON.parse(json) as unknown } : { text: fit(json) };
  } catch (error) {
    return { text: fit(messageOf(error)) };
  }
}
