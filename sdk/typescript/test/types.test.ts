import { join } from "node:path";
import { expect, test } from "vitest";
import { exec, file } from "./helpers.js";
import { SDK, TSC } from "./snippets.js";

test.for([
  [7, TSC],
  [6, join(SDK, "node_modules/typescript/bin/tsc6")],
] as const)("types.test-d.ts compiles against the built declarations with TypeScript %i", async ([, tsc]) => {
  const run = exec(process.execPath, [tsc, "--project", file("tsconfig.json")]);
  expect(await run.catch((error) => error.stdout || error.message)).toEqual({ stdout: "", stderr: "" });
});
