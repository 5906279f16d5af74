// The errors with which steps fail, and runs end.
import { InvalidInput, messageOf, ServerError } from "../../errors.js";
import { failureOf } from "../../info.js";
import { about, StepFailed, Suspended } from "../../steps/errors.js";
import { NotRetryable, Snooze } from "../../verdicts.js";
import type * as wire from "../../wire.js";

export const MAX_NAME = 255;

export const OFFLOAD_ADVICE = "to offload large values, see docs/guides/values.md";

/** `name` is what the handler calls the step. */
export const failureIn = ({ error = { type: "", message: "" }, task }: wire.Step, name: string): StepFailed =>
  new StepFailed(name, failureOf(error), task);

/** The journal does not fit this code. The attempt fails, since another deploy may mend that. */
export const misfit = (name: string, problem: string): Error =>
  Object.assign(new Error(about(name, problem)), { name: "InvalidStep" });

export const invalid = (message: string): Error => new NotRetryable(message, { type: "InvalidStep" });

/** Makes the errors permanent that another attempt would meet again. */
export function verdictOf(name: unknown, error: unknown): unknown {
  const reason = error instanceof ServerError ? error.reason : undefined;
  if (reason === "INVALID_STEP") return invalid((error as ServerError).detail); // It names the step.
  if (reason !== "REQUEST_TOO_LARGE" && !(error instanceof InvalidInput)) return error;
  const advice = reason ? `; ${OFFLOAD_ADVICE}` : "";
  return invalid(about(typeof name === "string" ? name.slice(0, MAX_NAME) : "", messageOf(error) + advice));
}

/** A failure goes before a snooze, and that before a suspension. */
export const rank = (error: unknown): number => (error instanceof Suspended ? 0 : error instanceof Snooze ? 1 : 2);
