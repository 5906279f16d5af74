// What the programs agree on: the kinds, their queues and their JSON.
import { defineTask } from "@switchyard/sdk";
import { z } from "zod";

const counts = z.array(z.object({ text: z.string(), count: z.int() }));
const placed = z.array(z.unknown());

// pipeline.js runs this one.
export const upload = defineTask({
  kind: "upload",
  queue: "uploads",
  input: z.object({ name: z.string().min(1).max(255), content: z.base64(), limit: z.int().min(1).max(2000) }),
  output: z.object({ outcome: z.enum(["published", "rejected", "unreviewed"]), url: z.string().optional() }),
  maxAttempts: 3,
});

// layout.py runs this one.
export const layout = defineTask({
  kind: "layout",
  queue: "layouts",
  input: z.object({ words: counts }),
  output: placed,
  maxAttempts: 3,
});

// main.go runs these two.
export const count = defineTask({ kind: "count", queue: "words", input: z.string(), output: counts, maxAttempts: 3 });
export const draw = defineTask({
  kind: "draw",
  queue: "words",
  input: placed,
  output: z.object({ svg: z.string(), caption: z.string() }),
  maxAttempts: 3,
});
