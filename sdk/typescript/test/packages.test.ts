// The package as users get it. This needs the registry, and `make typescript-deep` runs it.
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { startTestServer } from "@switchyard/sdk/testing";
import { build } from "esbuild";
import ts from "typescript";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { background, REPOSITORY, run, save, SDK } from "./snippets.js";

const node = process.execPath;
const timeout = 900_000;
const root = mkdtempSync(join(tmpdir(), "packages-"));
afterAll(() => rmSync(root, { recursive: true }));

let packed: Promise<string> | undefined;
const pack = async () =>
  join(root, (await (packed ??= run({ cwd: SDK }, "npm", "pack", "--silent", "--pack-destination", root))).trim());

const sources = {
  "npm pack": pack,
  "a git URL": async () => `git+${pathToFileURL(REPOSITORY).href.replace(/\/$/, "")}`,
};

async function checkout(cwd: string, command: (name: string) => [string, ...string[]]): Promise<void> {
  await using yard = await startTestServer({ takeOver: false });
  const place = { cwd, env: yard.env };
  const stop = background(place, ...command("worker"));
  expect(await run(place, ...command("checkout"))).toBe("charged ann 1250 cents\n");
  expect(await stop()).toBe(0);
}

describe.for(Object.entries(sources))("the five-minute start with the package from %s", { timeout }, ([, source]) => {
  const cwd = mkdtempSync(join(root, "app-"));
  const names = save("docs/start/typescript-start.md", cwd);

  beforeAll(async () => {
    const page = readFileSync(join(REPOSITORY, "docs/start/typescript-start.md"), "utf8");
    const commands = /^```sh\n(.*?)^```$/ms.exec(page)![1].replace("git+URL", '"$0"');
    await run({ cwd }, "sh", "-ec", commands, await source());
  }, timeout);

  test("runs by import", async () => {
    await checkout(cwd, (name) => [join(cwd, "node_modules/.bin/tsx"), `${name}.ts`]);
    expect(await run({ cwd }, "npx", "vitest", "run")).toContain("1 passed");
  });

  test("runs by require", async () => {
    const directory = join(cwd, "commonjs");
    mkdirSync(directory);
    writeFileSync(join(directory, "package.json"), '{ "type": "commonjs" }');
    for (const name of names.filter((name) => !name.includes(".test."))) {
      const options = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022 };
      const code = ts.transpile(readFileSync(join(cwd, name), "utf8"), options);
      writeFileSync(join(directory, name.replace(/ts$/, "js")), `(async () => {${code}})();`); // For `await`.
    }
    await checkout(directory, (name) => [node, "--no-experimental-require-module", `${name}.js`]);
  });

  test("runs when it is bundled, far from node_modules", async () => {
    const outdir = mkdtempSync(join(root, "bundle-"));
    const entryPoints = ["worker.ts", "checkout.ts"].map((name) => join(cwd, name));
    const output = { outdir, format: "esm", outExtension: { ".js": ".mjs" } } as const;
    await build({ entryPoints, bundle: true, minify: true, platform: "node", ...output });
    await checkout(outdir, (name) => [node, `${name}.mjs`]);
  });

  test.for([
    ["mts", "nodenext", "nodenext"],
    ["cts", "node16", "node16"],
    ["ts", "preserve", "bundler"],
    ["cts", "commonjs", "node10"],
  ])("has types in a .%s file with the module setting %s", async ([extension, module, moduleResolution]) => {
    const file = join(cwd, `typed-${module}.${extension}`);
    writeFileSync(
      file,
      `import { Client, defineTask, unchecked } from "@switchyard/sdk";
      import { startTestServer } from "@switchyard/sdk/testing";
      import { Worker } from "@switchyard/sdk/worker";
      const task = defineTask({ kind: "a", input: unchecked<{ n: number }>() });
      startTestServer().then(({ client }) => new Worker(client, { handlers: [task.handle(({ n }) => n + 1)] }));
      // @ts-expect-error
      new Client().add(task, { n: "1" });`,
    );
    const settings = { module, moduleResolution, target: "es2022", strict: true, types: ["node"] };
    const { options } = ts.convertCompilerOptionsFromJson(
      { ...settings, noEmit: true, ignoreDeprecations: "6.0", typeRoots: ["node_modules/@types"] },
      cwd,
    );
    const problems = ts.getPreEmitDiagnostics(ts.createProgram([file], options));
    expect(problems.map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, "\n"))).toEqual([]);
  });
});

test.for([10, 11, 12])(
  "beside NestJS %i, the worker stops before providers are destroyed",
  { timeout },
  async (major) => {
    const cwd = mkdtempSync(join(root, "nest-"));
    writeFileSync(join(cwd, "package.json"), "{}");
    await run({ cwd }, "npm", "install", `@nestjs/common@${major}`, `@nestjs/core@${major}`, await pack());
    copyFileSync(join(SDK, "test/programs/nest-stops.cjs"), join(cwd, "main.cjs"));
    await using yard = await startTestServer({ takeOver: false });
    expect(await run({ cwd, env: yard.env }, node, "main.cjs")).toBe("alive true\nhandled\ndestroyed\n");
  },
);

test("pnpm installs from a git URL", { timeout }, async () => {
  const cwd = mkdtempSync(join(root, "pnpm-"));
  writeFileSync(join(cwd, "package.json"), "{}");
  const url = `${await sources["a git URL"]()}#${(await run({ cwd: SDK }, "git", "rev-parse", "HEAD")).trim()}`;
  await run({ cwd }, "npx", "--yes", "pnpm@12.31.0", "add", `--allow-build=@switchyard/sdk@${url}`, url);
  expect(await run({ cwd }, node, "-p", 'typeof require("@switchyard/sdk/worker").Worker')).toBe("function\n");
});
