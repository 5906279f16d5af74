// A producer or a worker: client.js SYSTEM PORT SETTINGS. It runs the commands that the rig sends.
import { setTimeout as sleep } from "node:timers/promises";

const BATCH = 1000;
const [name, port, settings] = [process.argv[2], Number(process.argv[3]), JSON.parse(process.argv[4])];
const system = await import(`./on_${name}.js`);

let client;
let added = 0;
const handled = [];

/** Returns 256 bytes of JSON with a serial number. */
function payload() {
  const n = added++;
  return { n, text: "x".repeat(239 - String(n).length) };
}

const HANDLERS = {
  empty: ({ n }) => void handled.push(n),
  sleep: ({ n }) => sleep(10).then(() => void handled.push(n)),
  echo: (payload) => payload,
};

const CALLS = {
  add: () => client.add(payload()),
  batch: () => client.addMany(Array.from({ length: BATCH }, payload)),
  async result() {
    const sent = payload();
    if ((await client.call(sent)).n !== sent.n) throw new Error("a result is wrong");
  },
};

const COMMANDS = {
  connect: async () => void (client = await system.connect(port, settings)),
  work: (handler) => void system.work(port, settings, HANDLERS[handler]),
  add: async () => void (await CALLS.add()),
  async fill(tasks) {
    const loop = async () => {
      while (added < tasks) await CALLS.batch();
    };
    await Promise.all([loop(), loop()]);
    await client.filled?.();
  },
  async repeat(call, callers, seconds) {
    const [before, start, times] = [added, performance.now(), []];
    const loop = async () => {
      for (let now; (now = performance.now()) < start + 1000 * seconds;) {
        await CALLS[call]();
        times.push(performance.now() - now);
      }
    };
    await Promise.all(Array.from({ length: callers }, loop));
    return { tasks: added - before, seconds: (performance.now() - start) / 1000, times };
  },
  unfinished: () => client.unfinished(),
  added: () => added,
  handled: () => handled,
  resident: () => process.memoryUsage.rss(),
};

// An error ends the process, which fails the measurement.
process.on("message", async ([command, ...args]) => process.send([await COMMANDS[command](...args)]));
process.on("disconnect", () => process.exit());
process.send([]);
