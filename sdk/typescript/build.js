// Checks the types, and builds dist/esm and dist/cjs. Arguments go to tsc: with --noCheck, it needs none of the peers.
import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

// This is TypeScript 7. The package named typescript is version 6, whose API ESLint and some tests need.
const tsc = fileURLToPath(new URL("bin/tsc", import.meta.resolve("@typescript/native/package.json")));

rmSync("dist", { recursive: true, force: true });
execFileSync(process.execPath, [tsc, ...process.argv.slice(2)], { stdio: "inherit" });
rmSync("dist/esm/worker/thread", { recursive: true });
cpSync("dist/esm", "dist/cjs", { recursive: true });
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');

// The thread's code becomes a string in the worker, so that a bundler cannot leave it behind.
const common = { target: "es2025", platform: "node" };
const thread = await build({ ...common, entryPoints: ["src/worker/thread/main.ts"], bundle: true, write: false });
const define = { THREAD_SOURCE: JSON.stringify(thread.outputFiles[0].text) };

const entryPoints = readdirSync("src", { recursive: true })
  .filter((file) => file.endsWith(".ts") && !/worker.thread./.test(file))
  .map((file) => `src/${file}`);
for (const format of ["esm", "cjs"]) {
  await build({ ...common, entryPoints, format, define, outdir: `dist/${format}` });
}
