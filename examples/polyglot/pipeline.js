// The Node worker. It takes an uploaded text all the way to a published word cloud.
import { isUtf8 } from "node:buffer";
import { Client, NotRetryable } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";
import { z } from "zod";
import { publish } from "./published.js";
import { count, draw, layout, upload } from "./tasks.js";

// After each wait, this starts from the top, and the finished steps return their recorded values.
async function pipeline({ name, content, limit }, { id, steps, log }) {
  log("Scanning", name);
  const parts = await steps.run("scan", () => scan(Buffer.from(content, "base64")));

  log("Go is counting the words of each part");
  const children = parts.map((part) => count.prepare(part));
  const counts = await steps.gather("count", children);
  const words = await steps.run("merge", () => merge(counts, limit));

  log("Python is placing the most frequent words");
  const [placed] = await steps.gather("layout", [layout.prepare({ words })]);
  log("Go is drawing them");
  const [picture] = await steps.gather("draw", [draw.prepare(placed)]);

  log("Waiting up to an hour for approval");
  const approved = await steps.receive("approval", z.boolean(), { timeout: "1h" });
  if (approved === undefined) return { outcome: "unreviewed" };
  if (!approved) return { outcome: "rejected" };

  const url = await steps.run("publish", () => publish(id, picture.svg));
  log("Published at", url);
  return { outcome: "published", url };
}

/** Refuses anything but text, and cuts that into at most four parts. */
function scan(bytes) {
  if (!isUtf8(bytes) || bytes.includes(0)) throw refusal("The file is not UTF-8 text.");
  const words = bytes.toString().match(/[^\s\p{Cc}]+/gu);
  if (!words) throw refusal("The file is empty.");
  const size = Math.ceil(words.length / 4);
  const parts = [];
  while (words.length) parts.push(words.splice(0, size).join(" "));
  return parts;
}

/** Adds up the counts of all parts, and returns the most frequent words. */
function merge(counts, limit) {
  const totals = new Map();
  for (const { text, count } of counts.flat()) totals.set(text, (totals.get(text) ?? 0) + count);
  if (!totals.size) throw refusal("The text has no word of 4 to 40 characters.");
  const words = Array.from(totals, ([text, count]) => ({ text, count }));
  return words.sort((a, b) => b.count - a.count).slice(0, limit);
}

/** The task's error will also name the step, so the page takes its sentence from the details. */
function refusal(reason) {
  return new NotRetryable(reason, { type: "BadUpload", details: { reason } });
}

await new Worker(new Client(), { handlers: [upload.handle(pipeline)], taskLogs: true }).run();
