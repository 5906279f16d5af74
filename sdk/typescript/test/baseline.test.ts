// What the package promises from one release to the next.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import ts from "typescript";
import { expect, test } from "vitest";
import { REPOSITORY, SDK } from "./snippets.js";

const read = (...path: string[]) => readFileSync(join(...path), "utf8");
const manifest = JSON.parse(read(SDK, "package.json"));

/** Lists each export, and the members that this package declares for it. */
function surface(): Set<string> {
  const entries = Object.keys(manifest.exports).filter((entry) => !entry.endsWith(".json"));
  const files = entries.map((entry) => join(SDK, "dist/esm", entry, "index.d.ts"));
  const program = ts.createProgram(files, { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2025 });
  const checker = program.getTypeChecker();
  const ours = ({ name, declarations }: ts.Symbol) =>
    /^[a-z]/i.test(name) && declarations?.some((node) => node.getSourceFile().fileName.startsWith(join(SDK, "dist")));
  const lines = new Set<string>();
  entries.forEach((entry, i) => {
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(files[i])!)!)) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      const types = [checker.getDeclaredTypeOfSymbol(symbol), checker.getTypeOfSymbol(symbol)];
      lines.add(`${entry} ${exported.name}`);
      for (const { name } of types.flatMap((type) => type.getProperties()).filter(ours)) {
        lines.add(`${entry} ${exported.name}.${name}`);
      }
    }
  });
  return lines;
}

// At a release, `make baselines` records what is new.
test("nothing public is removed", { timeout: 120_000 }, () => {
  const now = surface();
  const recorded = read(SDK, "test/baseline.txt").trim().split("\n");
  expect(recorded.filter((line) => !now.has(line))).toEqual([]);
  if (process.env.RECORD_BASELINE) writeFileSync(join(SDK, "test/baseline.txt"), [...now].sort().join("\n") + "\n");
});

test("the producer bundles without Node.js, in under 21 KB", async () => {
  const entryPoints = [join(SDK, "dist/esm/index.js")];
  const { outputFiles } = await build({ entryPoints, bundle: true, minify: true, platform: "neutral", write: false });
  expect(gzipSync(outputFiles[0].contents).length).toBeLessThan(21_000);
});

test.for(["sdk/typescript", "bench/typescript"])("the lock file of %s names no registry", (directory) => {
  expect(read(REPOSITORY, directory, "package-lock.json")).not.toMatch(/"resolved": "\w+:/);
});

test("the manifest for git URLs describes the same package", () => {
  const standIn = JSON.parse(read(REPOSITORY, "package.json"));
  for (const field of ["name", "version", "engines", "dependencies", "peerDependencies", "peerDependenciesMeta"]) {
    expect(standIn[field], field).toEqual(manifest[field]);
  }
  const { packages } = JSON.parse(read(SDK, "package-lock.json"));
  for (const [name, version] of Object.entries(standIn.devDependencies)) {
    const locked = packages[`node_modules/${name}`];
    expect(version, name).toBe(locked.name ? `npm:${locked.name}@${locked.version}` : locked.version);
  }
});
