import { Client, defineTask, unchecked } from "@switchyard/sdk";
import { expect, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { test } from "./helpers.js";

test("an object that arrives as a string warns, and strict mode accepts it", async ({ yard }) => {
  const warned = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => warned.mockRestore());
  const client = new Client({ address: yard.address, strict: true });
  const link = new URL("https://example.com/");
  await client.add(defineTask({ kind: "typed", input: unchecked<{ link: URL }>() }), { link });
  expect(warned).not.toHaveBeenCalled();
  await client.add(defineTask({ kind: "bare" }), { links: [link] });
  await client.add(defineTask({ kind: "loose", input: z.any() }), { link });
  expect(warned.mock.calls.join()).toMatch(/links\[\]: an object arrives.*link: an object arrives/);
  await client.add(defineTask({ kind: "bare" }), { links: [link, link] });
  expect(warned).toHaveBeenCalledTimes(2);
});
