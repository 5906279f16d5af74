// Recognises children when a replay lists them in another order. It does no I/O.
import { createHash } from "node:crypto";
import type { Prepared } from "../../task.js";
import { ValueUnavailable } from "../../values/errors.js";
import type { ValueCodecs } from "../../values/value-codecs.js";

const PARTS = 3;
const HASH_LENGTH = 16;
const TAG_LENGTH = 6;

function withSortedKeys(_: string, value: unknown): unknown {
  if (typeof value !== "object" || !value || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}

const hash = (value: unknown): string =>
  createHash("sha256").update(JSON.stringify(value, withSortedKeys)).digest("base64url").slice(0, HASH_LENGTH);

export const digestOf = ({ task, payload, queue, key, headers }: Prepared): string =>
  [[task.kind, JSON.parse(payload)], [queue, key], headers].map(hash).join(".");

/**
 * Replaces the hash of each payload, which would confirm a guess, with a keyed one. A step whose children are `recorded`
 * keeps their key, so that they still match after a rotation.
 */
export function keyed(values: ValueCodecs | undefined, digests: string[], recorded: { digest?: string }[]): string[] {
  const tags = values?.digests("key").map((digest) => digest.slice(0, TAG_LENGTH)) ?? [];
  const tag = recorded.length ? recorded[0]?.digest?.match(/^([^.~]+)~/)?.[1] : tags[0];
  if (!tag) return digests;
  const index = tags.indexOf(tag);
  if (!values || index < 0)
    throw new ValueUnavailable("the children of a step were added with a key that this client lacks");
  return digests.map((digest) =>
    digest.replace(/^[^.]*/, (plain) => `${tag}~${values.digests(`child\n${plain}`)[index]}`),
  );
}

/** Returns the entry of each child, and whether one of them was recorded with another kind or payload. */
export function match<T extends { digest?: string }>(
  digests: string[],
  entries: T[],
): { paired: T[]; changed: boolean } {
  const paired = new Array<T>(digests.length);
  const left = new Set(entries.toReversed());
  let changed = false;
  for (let parts = PARTS; parts >= 0 && left.size; parts--) {
    const prefixOf = (digest = ""): string => digest.split(".", parts).join(".");
    const groups = Map.groupBy(left, ({ digest }) => prefixOf(digest));
    for (const [i, digest] of digests.entries()) {
      const entry = paired[i] ? undefined : groups.get(prefixOf(digest))?.pop();
      if (!entry) continue;
      paired[i] = entry;
      left.delete(entry);
      changed ||= !parts && !!entry.digest;
    }
  }
  return { paired, changed };
}
