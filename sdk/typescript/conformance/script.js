// The kind "script" of docs/reference/protocol-steps.md.
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { defineTask, NotRetryable } from "@switchyard/sdk";
import { StepFailed } from "@switchyard/sdk/steps";
import * as v from "valibot";

const childOf = ({ kind, payload, queue }) => defineTask({ kind, queue: queue || undefined }).prepare(payload);
const waitOf = (seconds) => ({ timeout: seconds ? 1000 * seconds : undefined });
const pairOf = (received) => received && [received.name, received.value];

export function script({ dir }, { steps, log, signal, stream }) {
  const waits = {
    sleep: ({ name, seconds = 0 }) => steps.sleep(name, 1000 * seconds),
    receive: ({ name, seconds, signals }) =>
      signals ? steps.receiveAny(name, signals, waitOf(seconds)) : steps.receive(name, waitOf(seconds)),
    message: ({ name, seconds, signals }) => steps.nextMessage(name, signals ?? name, waitOf(seconds)),
    gather: ({ name, children }) => steps.gather(name, (children ?? []).map(childOf)),
  };
  const operations = {
    run: ({ name, value, until, fail, ops, integer, attempts }) =>
      steps.run(
        name,
        integer ? v.pipe(v.number(), v.integer()) : undefined,
        async () => {
          appendFileSync(join(dir, "trace"), `${name} ${steps.key(name)}\n`);
          while (until && !existsSync(join(dir, until))) await sleep(20, undefined, { signal });
          await each(ops);
          if (fail) throw fail === "permanent" ? new NotRetryable(fail, { type: "Declined" }) : new Error(fail);
          return value;
        },
        attempts ? { maxAttempts: attempts, retry: { initial: 0 } } : undefined,
      ),
    sleep: waits.sleep,
    receive: (operation) => (operation.signals ? waits.receive(operation).then(pairOf) : waits.receive(operation)),
    message: (operation) => waits.message(operation).then(pairOf),
    gather: waits.gather,
    address: ({ name, signals }) =>
      appendFileSync(join(dir, "trace"), `address ${steps.address(name, { signal: signals?.[0] })}\n`),
    renamed: ({ name, value }) => steps.renamed(name, { was: value }),
    finish: ({ name }) => steps.tryFinish(name),
    first: async ({ ops }) => (await steps.first(ops.map((wait) => waits[wait.op](wait)))).index,
    continue: ({ value }) => steps.continueAsNew({ dir: value }),
    add: async ({ name, children: [child] }) => (await steps.add(name, childOf(child))).id,
    parallel: ({ ops }) => Promise.all(ops.map(one)),
    catch: ({ ops }) =>
      each(ops).then(
        () => null,
        (error) => (error instanceof StepFailed ? error.type : null),
      ),
    log: ({ value }) => log(value),
    write: ({ name, value }) => stream(name).write(value),
  };
  const one = async (operation) => (await operations[operation.op](operation)) ?? null;
  async function each(ops) {
    const values = [];
    for (const operation of ops ?? []) values.push(await one(operation));
    return values;
  }
  return each(JSON.parse(readFileSync(join(dir, "script.json"), "utf8")));
}
