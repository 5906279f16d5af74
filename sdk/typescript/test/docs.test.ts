import { spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@switchyard/sdk/testing";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { skipPostgres, startPostgres } from "./postgres.js";
import { background, REPOSITORY, run, save, SDK, TSC } from "./snippets.js";

const node = process.execPath;
const manual = readdirSync(join(REPOSITORY, "docs"), { recursive: true });
const pages = ["README.md", ...manual.map((name) => `docs/${name}`)].filter(
  (page) => page.endsWith(".md") && /^```(ts|typescript)$/m.test(readFileSync(join(REPOSITORY, page), "utf8")),
);
const root = mkdtempSync(join(tmpdir(), "snippets-"));
const app = join(root, "app");
const names = new Map(pages.map((page) => [page, save(page, join(app, page))]));

beforeAll(async () => {
  symlinkSync(join(SDK, "node_modules"), join(root, "node_modules"));
  mkdirSync(join(app, "node_modules/@switchyard"), { recursive: true });
  symlinkSync(SDK, join(app, "node_modules/@switchyard/sdk"));
  writeFileSync(join(app, "package.json"), '{ "type": "module" }');
  const compilerOptions = {
    ...{ target: "ES2025", lib: ["ESNext"], module: "NodeNext", types: ["node"], strict: true, skipLibCheck: true },
    ...{ experimentalDecorators: true, emitDecoratorMetadata: true },
  };
  writeFileSync(join(app, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  await run({ cwd: app }, node, TSC);
}, 300_000);

afterAll(() => rmSync(root, { recursive: true }));

/** Runs the files in their order, and a worker until the end. */
async function runAll(page: string, files: string[], env: NodeJS.ProcessEnv): Promise<void> {
  const place = { cwd: join(app, page), env };
  const compiled = files.map((name) => name.replace(/ts$/, "js"));
  const worker = compiled.find((name) => name.endsWith("worker.js"));
  const stop = worker ? background(place, node, worker) : undefined;
  for (const name of compiled.filter((name) => name !== worker)) {
    const vitest = readFileSync(join(place.cwd, name), "utf8").includes('from "vitest"');
    await run(place, node, ...(vitest ? [join(SDK, "node_modules/vitest/vitest.mjs"), "run"] : []), name);
  }
  expect(files).not.toEqual([]);
  if (stop) expect(await stop()).toBe(0);
}

// The guides are only compiled here. internal/test/guides runs them, and compares their output in all languages.
// internal/test/recipes runs the recipes.
const runHere = pages.filter((page) => !page.startsWith("docs/guides/"));

test.for(runHere)("every snippet of %s compiles and runs", { timeout: 300_000 }, async (page) => {
  await using yard = await startTestServer({ takeOver: false });
  const files = names.get(page)!.filter((name) => !/^(bullmq|outbox)-/.test(name));
  await runAll(page, files, yard.env);
});

test.skipIf(skipPostgres)("the snippets for transactions run on PostgreSQL", { timeout: 300_000 }, async () => {
  const { url, stop } = await startPostgres();
  onTestFinished(stop);
  const file = join(root, "address");
  background(
    { cwd: root },
    "switchyard",
    "dev",
    "--outbox-url",
    url,
    "--listen",
    "127.0.0.1:0",
    "--address-file",
    file,
  );
  await expect.poll(() => existsSync(file)).toBe(true);

  const page = "docs/typescript/typescript.md";
  const files = names.get(page)!.filter((name) => name.startsWith("outbox-") || name === "worker.ts");
  await runAll(page, files, {
    ...process.env,
    DATABASE_URL: url,
    SWITCHYARD_ADDRESS: readFileSync(file, "utf8").trim(),
  });
});

test("the snippets for BullMQ run on Redis", { timeout: 300_000 }, async ({ skip }) => {
  skip(process.env.TEST_TIER === "test", "make ci runs it");
  skip(!process.env.TEST_TIER && !!spawnSync("redis-server", ["--version"]).error, "redis-server is missing");
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const port = String((probe.address() as AddressInfo).port);
  await once(probe.close(), "close");
  background({ cwd: root }, "redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "");

  const page = "docs/start/from-bullmq.md";
  const files = names.get(page)!.filter((name) => name.startsWith("bullmq-"));
  await runAll(page, files, { ...process.env, REDIS_PORT: port });
});
