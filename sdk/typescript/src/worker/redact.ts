// Errors are stored readable, so with codecs they must not quote values. A schema's messages do, and so can its paths.
import type { Client } from "../client.js";
import { InvalidInput } from "../errors.js";
import { familyOf } from "./failure.js";

const HIDDEN = "it is invalid; with value codecs, only the error's `issues` say why";

/** Removes the issues of every InvalidInput from the texts of an error and its causes, and returns the error. */
export function redact<T>(client: Client, error: T): T {
  if (!client.values) return error;
  try {
    const family = [...familyOf(error).keys()].filter((member) => member instanceof Error);
    for (const quoted of family.flatMap(issuesText)) {
      for (const member of family) {
        Reflect.set(member, "stack", member.stack?.replaceAll(quoted, HIDDEN));
        Reflect.set(member, "message", member.message.replaceAll(quoted, HIDDEN));
      }
    }
  } catch {
    // An error that throws when it is read is not the SDK's.
  }
  return error;
}

function issuesText(error: Error): string[] {
  if (!(error instanceof InvalidInput) || error.ofOption) return [];
  const text = new InvalidInput("", error.issues).message.slice(": ".length);
  return text ? [text] : [];
}
