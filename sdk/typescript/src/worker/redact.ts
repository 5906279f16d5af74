// Errors are stored readable, so with codecs they must not quote values. A schema's messages do, and so can its paths.
import type { Client } from "../client.js";
import { InvalidInput } from "../errors.js";
import { NotRetryable } from "../verdicts.js";
import { familyOf } from "./failure.js";

const HIDDEN = "it is invalid; with value codecs, only the error's `issues` say why";
const SHOWN_FIELDS = 5;

const shownFields = new WeakMap<Error, string[]>();

/** Lets the redacted error name these fields, whose names are known to quote nothing. */
export function showFields(error: InvalidInput, names: string[]): void {
  if (names.length) shownFields.set(error, names);
}

export function listOf(names: string[]): string {
  if (!names.length) return "a field";
  const more = names.length > SHOWN_FIELDS ? ` and ${names.length - SHOWN_FIELDS} more` : "";
  return `the ${names.length > 1 ? "fields" : "field"} ${names.slice(0, SHOWN_FIELDS).join(", ")}${more}`;
}

/** Removes the issues of every InvalidInput from the texts of an error and its causes, and returns the error. */
export function redact<T>(client: Client, error: T): T {
  if (!client.values) return error;
  try {
    const family = [...familyOf(error).keys()].filter((member) => member instanceof Error);
    for (const [quoted, hidden] of family.flatMap(replacementOf)) {
      for (const member of family) {
        Reflect.set(
          member,
          "stack",
          member.stack?.replaceAll(quoted, () => hidden),
        );
        Reflect.set(
          member,
          "message",
          member.message.replaceAll(quoted, () => hidden),
        );
      }
    }
  } catch {
    // An error that throws when it is read is not the SDK's.
  }
  return error;
}

function replacementOf(error: Error): [quoted: string, hidden: string][] {
  if (!(error instanceof InvalidInput) || error.ofOption) return [];
  const text = new InvalidInput("", error.issues).message.slice(": ".length);
  const names = shownFields.get(error);
  return text ? [[text, names ? `${listOf(names)}: ${HIDDEN}` : HIDDEN]] : [];
}

/** A value that does not fit never will. A check that has failed to run may pass later. */
export function misfit(client: Client, error: unknown, type: string): unknown {
  if (!(error instanceof InvalidInput)) return error;
  return new NotRetryable(redact(client, error).message, client.values ? { type, cause: error } : { type });
}
