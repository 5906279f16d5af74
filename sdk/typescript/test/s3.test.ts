// The manual's recipe for S3. It needs a bucket named "values", and `make offloading` runs it.
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, defineTask } from "@switchyard/sdk";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { transformSync } from "esbuild";
import { expect, onTestFinished } from "vitest";
import { exec, file, test } from "./helpers.js";
import { background, save, SDK } from "./snippets.js";

test.runIf(process.env.SWITCHYARD_TEST_S3 === "1")(
  "20 step values of 5 MB outlast killed workers",
  { timeout: 600_000 },
  async ({ yard }) => {
    // Without one of these, the client would turn to the real AWS.
    const needed = ["AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"];
    expect(needed.filter((name) => !process.env[name])).toEqual([]);
    const cwd = mkdtempSync(join(tmpdir(), "s3-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    symlinkSync(join(SDK, "node_modules"), join(cwd, "node_modules"));
    save("docs/typescript/typescript-values.md", cwd);
    const recipe = join(cwd, "s3.mjs");
    writeFileSync(recipe, transformSync(readFileSync(join(cwd, "s3.ts"), "utf8"), { loader: "ts" }).code);

    const KEYS = `k1:${randomBytes(32).toString("base64")}`;
    const handle = await new Client({ values: valueCodecs(encryption(KEYS)) }).add(defineTask({ kind: "large" }));
    const place = { cwd, env: { ...yard.env, KEYS, AWS_PROFILE: undefined } };
    const worker = [file("programs/offloading.js"), recipe];
    for (const step of ["5", "12", "19"]) {
      const running = exec(process.execPath, [...worker, step], { ...place, timeout: 150_000 });
      await expect(running).rejects.toMatchObject({ signal: "SIGKILL" });
      await yard.advance("10m");
    }
    background(place, process.execPath, ...worker);
    expect(await handle.result()).toBe(20);
  },
);
