// A fresh server, and the processes around it.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const LIMIT = 60_000;
const env = { PATH: process.env.PATH, NODE_ENV: "production", NO_LOG_SUCCESS: "1" }; // The last is graphile-worker's.

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/**
 * Returns what `measure` finds on a fresh server. It fails as soon as a process ends, or `interrupt` is aborted.
 * `measure` gets `pause(ms)`, and `clients(n)`, which starts processes and returns a function for the commands of each.
 */
export async function rig({ system, synced, settings, program, interrupt }, measure) {
  const directory = mkdtempSync(`${process.env.BENCH_DIR ?? "/var/tmp"}/bench-`);
  const failure = new AbortController();
  const signal = AbortSignal.any([failure.signal, interrupt]);
  const timer = setTimeout(() => failure.abort(new Error(`not finished after ${LIMIT / 1000} s`)), LIMIT);
  const pause = (ms) => sleep(ms, undefined, { signal });
  const port = await freePort();
  const stops = [];

  function start([file, ...args], { killSignal = "SIGKILL", ...options }) {
    const child = spawn(file, args, { env, stdio: "ignore", ...options });
    const ended = once(child, "exit").then(([code, name]) => new Error(`${file} has ended with ${name ?? code}`));
    const gone = ended.catch((error) => error).then((error) => failure.abort(error));
    stops.unshift(() => (child.kill(killSignal), gone));
    return child;
  }

  async function client() {
    const command = [process.execPath, `${import.meta.dirname}/client.js`, system.name, port, JSON.stringify(settings)];
    const child = start(command, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
    const answer = async () => (await once(child, "message", { signal }))[0][0];
    await answer();
    return (...message) => (child.send(message), answer());
  }

  try {
    const { command, options = {}, ready } = system.server.prepare({ directory, port, synced, program });
    start(command, options);
    do await pause(30);
    while (spawnSync(ready[0], ready.slice(1), { env }).status !== 0);
    execFileSync("sync", ["-f", directory]); // Earlier writes would slow down the syncs that are measured.
    return await measure({ pause, clients: (n) => Promise.all(Array.from({ length: n }, client)) });
  } catch (error) {
    throw signal.reason ?? error;
  } finally {
    clearTimeout(timer);
    for (const stop of stops) await stop();
    rmSync(directory, { recursive: true, force: true });
  }
}
