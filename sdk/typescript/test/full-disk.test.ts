import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask } from "@switchyard/sdk";
import { expect, onTestFinished, test, vi } from "vitest";
import { cleanups, work } from "./helpers.js";

/** Starts a server with its data on a disk, which counts as full when its watermark is high. */
async function startOnDisk() {
  const directory = mkdtempSync(join(tmpdir(), "full-"));
  const config = join(directory, "config.yaml");
  const file = join(directory, "address");
  const settings = { listen: "127.0.0.1:0", data_dir: join(directory, "data") };
  const configure = (full: boolean) =>
    writeFileSync(config, JSON.stringify({ ...settings, storage: { min_free_bytes: full ? 2 ** 50 : 1 } }));
  configure(false);
  const server = spawn("switchyard", ["server", "--config", config, "--address-file", file], { stdio: "ignore" });
  const ended = once(server, "exit");
  onTestFinished(async () => {
    await Promise.allSettled(cleanups.splice(0).map((cleanup) => cleanup()));
    server.kill("SIGKILL");
    await ended;
    rmSync(directory, { recursive: true });
  });
  await expect.poll(() => existsSync(file)).toBe(true);
  const address = readFileSync(file, "utf8").trim();
  const metrics = async () => (await fetch(`http://${address}/metrics`)).text();
  const setFull = async (full: boolean) => {
    configure(full);
    server.kill("SIGHUP");
    await expect.poll(metrics).toContain(`\nswitchyard_store_disk_full ${Number(full)}`);
  };
  return { client: new Client({ address }), setFull };
}

test("what waits for space outlasts its timeout, and holds up nothing", async () => {
  const { client, setFull } = await startOnDisk();
  const store = defineTask({ kind: "store", maxAttempts: 1, timeout: "3s" });
  const compute = vi.fn(() => "x".repeat(20_000));
  const handler = store.handle(async (what, job) => {
    if (what === "step") await job.steps.run("large", compute);
    if (what === "checkpoint") await job.saveCheckpoint(compute());
    return what === "result" ? compute() : undefined;
  });
  const kinds = ["checkpoint", "step", "result", "result", "result"];
  const waiting = await Promise.all(kinds.map((what) => client.add(store, what)));
  const plain = await client.add(store, "nothing");
  await setFull(true);
  work(client, { concurrency: 3, handlers: [handler] });
  await plain.result();
  await sleep(6000);
  for (const handle of waiting) expect((await handle.info()).state).toBe("leased");

  await setFull(false);
  await Promise.all(waiting.map((handle) => handle.result()));
  expect(compute).toHaveBeenCalledTimes(kinds.length);
});
