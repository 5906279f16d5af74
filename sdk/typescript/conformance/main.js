// The adapter through which the conformance suite drives this SDK. docs/reference/protocol.md describes it.
import process from "node:process";
import { createInterface } from "node:readline";
import { BatchError, Client, ServerError, TaskFailed } from "@switchyard/sdk";
import { followLog, followStream } from "@switchyard/sdk/steps";
import { KeyDestroyed, ValueUnavailable } from "@switchyard/sdk/values";
import { tasks } from "./tasks.js";
import { encodeLogsAndErrors, values } from "./values.js";

const { CONFORMANCE_TIMEOUT, CONFORMANCE_FETCH } = process.env;
const client = new Client({
  requestTimeout: 1000 * CONFORMANCE_TIMEOUT,
  fetch: CONFORMANCE_FETCH && fetch,
  values,
  encodeLogsAndErrors,
});

const argumentsOf = ({ payload, timeout, on_failure, fairness_key }) => [
  payload,
  { timeout: timeout && 1000 * timeout, onFailure: tasks[on_failure], fairnessKey: fairness_key },
];
const handleOf = (id) => client.handleOf({ queue: "default" }, id);

function refused(error) {
  if (error instanceof KeyDestroyed || error instanceof ValueUnavailable) return { error: error.message };
  if (!(error instanceof ServerError)) throw error;
  return { reason: error.reason, error: error.message };
}

const added = (result) => (result instanceof Error ? refused(result) : { id: result.id });

const signaled = ({ received, late }) => ({ received, late });

const commands = {
  add: ({ tasks: [task] }) => client.add(tasks[task.kind], ...argumentsOf(task)).then(added),
  async add_many(command) {
    try {
      const handles = await client.addMany(command.tasks.map((task) => tasks[task.kind].prepare(...argumentsOf(task))));
      return { items: handles.map(added) };
    } catch (error) {
      if (!(error instanceof BatchError)) throw error;
      return { items: error.results.map(added) };
    }
  },
  async await({ id }) {
    try {
      return { state: "completed", result: await handleOf(id).result() };
    } catch (error) {
      if (!(error instanceof TaskFailed)) throw error;
      const { state, type, details = null, info } = error;
      return { state, failure: { type, message: info.error?.message, details } };
    }
  },
  async cancel({ id }) {
    await handleOf(id).cancel();
    return {};
  },
  signal: ({ id, name, value }) => handleOf(id).signal(name, value).then(signaled),
  answer: ({ id, address, value }) => handleOf(id).answer(address, value).then(signaled),
  async send({ id, name, value, message_id }) {
    await handleOf(id).send(name, value, { id: message_id });
  },
  async log({ id }) {
    const lines = [];
    for await (const { text } of followLog(handleOf(id))) lines.push(text);
    return { lines };
  },
  async stream({ id, name, cursor }) {
    const result = [];
    for await (const { number, value, step = "", restarted } of followStream(handleOf(id), name, { cursor }))
      result.push([number, value, step, restarted]);
    return { result };
  },
  purge: async ({ keep_dead_letters: keepDeadLetters }) => ({
    count: await client.queues.purge("default", { keepDeadLetters }),
  }),
  pause: () => client.queues.pause("default"),
  resume: () => client.queues.resume("default"),
  redrive: async () => ({ count: await client.queues.redrive("default") }),
  configure: ({ rate_limit: rateLimit, rate_burst: rateBurst }) =>
    client.queues.update("default", { rateLimit, rateBurst }),
  async counts() {
    const { ready, delayed, retrying, dead } = (await client.queues.describe("default")).counts;
    return { counts: { ready, delayed, retrying, dead } };
  },
  async work({ slots, stop_timeout, kill_after }) {
    // The input must not keep the process alive, so that the suite notices if the stopped worker does.
    process.stdin.on("end", () => process.kill(process.pid, "SIGKILL")).unref();
    const { work } = await import("./worker.js");
    await work(client, { concurrency: slots, stopTimeout: 1000 * stop_timeout, killAfter: 1000 * kill_after });
  },
};

createInterface({ input: process.stdin }).on("line", async (line) => {
  const command = JSON.parse(line);
  if (command.op === "work") return commands.work(command);
  const answer = (await commands[command.op](command).catch(refused)) ?? {};
  process.stdout.write(`${JSON.stringify(answer)}\n`); // In Bun, console.log drops what a pipe has no room for.
});
