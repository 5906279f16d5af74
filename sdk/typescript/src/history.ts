// The error of a call that has failed in several ways, whose rule is in docs/reference/protocol.md.
import { hasReason, type ServerError } from "./errors.js";
import { INTERRUPTED } from "./reasons.js";

/** Returns the error of a call that has run out of time with `last`, after `errors`. It has the class of `last`. */
export function explain(last: ServerError, errors: ServerError[]): ServerError {
  let cause: ServerError | undefined;
  let uncertain: string | undefined;
  for (const error of errors) {
    if (error.reason !== "UNAVAILABLE") cause = error;
    else if ((error.cause as { code?: string } | undefined)?.code !== "ECONNREFUSED") uncertain ??= "OUTCOME_UNKNOWN";
    if (hasReason(error, ...INTERRUPTED)) uncertain = error.reason;
  }
  const reason = last.reason === "UNAVAILABLE" ? last.reason : uncertain;
  if (!cause || !reason || hasReason(last, ...INTERRUPTED)) return last;
  const detail = `${cause.message}; another try may have taken effect`;
  return Object.assign(new (last.constructor as typeof ServerError)(reason, detail, last.retryAfter), { cause });
}
