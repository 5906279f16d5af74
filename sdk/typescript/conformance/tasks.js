// The kinds that every adapter has. Producers need only these definitions.
import { defineTask } from "@switchyard/sdk";
import * as v from "valibot";

// JavaScript has no decimals, and a Date has neither microseconds nor an offset, so these stay checked strings.
const record = v.object({
  count: v.pipe(v.number(), v.integer()),
  name: v.string(),
  amount: v.pipe(v.string(), v.decimal()),
  at: v.pipe(v.string(), v.isoTimestamp()),
  data: v.pipe(v.string(), v.base64()),
  tags: v.array(v.string()),
});

const untyped = [
  "echo",
  "throw",
  "fail",
  "snooze",
  "checkpoint",
  "sleep",
  "wait",
  "block",
  "spin",
  "crash",
  "poison",
  "mourn",
  "alert",
  "batch",
  "hold",
  "gather",
  "nest",
  "script",
];

export const tasks = {
  ...Object.fromEntries(untyped.map((kind) => [kind, defineTask({ kind })])),
  typed: defineTask({ kind: "typed", input: v.object({ record }), output: record }),
};
