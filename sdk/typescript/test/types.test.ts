import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { exec, file } from "./helpers.js";

test("types.test-d.ts compiles against the built declarations", async () => {
  const tsc = createRequire(import.meta.url).resolve("typescript/bin/tsc");
  const run = exec(process.execPath, [tsc, "--project", file("tsconfig.json")]);
  expect(await run.catch((error) => error.stdout || error.message)).toEqual({ stdout: "", stderr: "" });
});
