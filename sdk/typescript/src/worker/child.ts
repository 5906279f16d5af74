// Process isolation: a child runs the program again, and there the worker only runs handlers.
import { createHash } from "node:crypto";
import { writeSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { MessageChannel } from "node:worker_threads";
import type { Client } from "../client.js";
import { hooks } from "../connection.js";
import { InvalidInput } from "../errors.js";
import { Executor } from "./executor.js";
import type { ChildReport, Isolation, Order } from "./messages.js";
import type { Config } from "./options.js";
import { killGroup } from "./pipes.js";
import { spawnThread } from "./spawn.js";
import { partsOfCrash } from "./texts.js";

const VARIABLE = "SWITCHYARD_WORKER_CHILD";
const REPORTS_FD = 4;
/** These flags of Node.js would make a child take a port, or run something else. */
const PARENT_ONLY = /^--(inspect|debug|watch|test)/;
const INSPECT = /^--inspect(-brk|-wait)?(=|$)/;
const ANY_PORT = /^--inspect.*[=:]0$/;
const ORPHAN_CHECK = 200;

interface Role {
  concurrency: number;
  taskLogs: Config["taskLogs"];
  /** It is empty once a worker has taken the role. */
  signature: string;
  /** These end the runs of the program's other workers. */
  idle: (() => void)[];
}

// It is global, since a program may load both the ES and the CommonJS modules.
const role = ((globalThis as Record<symbol, Role | undefined>)[Symbol.for(VARIABLE)] ??= takeRole());

/** The variable moves out of the environment, since programs that handlers start are not children of a worker. */
function takeRole(): Role | undefined {
  const [parent, concurrency, signature, logs] = process.env[VARIABLE]?.split(":") ?? [];
  if (!signature) return undefined;
  Reflect.deleteProperty(process.env, VARIABLE);
  // The relay notices the death of the parent only once the program runs its worker, which may be never.
  setInterval(() => process.ppid === Number(parent) || killGroup(process.pid), ORPHAN_CHECK).unref();
  // Until the first task arrives, no handler runs, so it is the program that adds.
  hooks.adding = (queue) => {
    hooks.adding = undefined;
    process.emitWarning(`every child of the worker adds this task to ${queue} again; check isWorkerChild first`);
  };
  const taskLogs = logs ? (JSON.parse(logs) as Role["taskLogs"]) : undefined;
  return { concurrency: Number(concurrency), taskLogs, signature, idle: [] };
}

/** True in a child of a worker with process isolation. Use it to skip what only the parent should do. */
export const isWorkerChild: boolean = !!role;

/** It tells the workers of one program apart. Those that have the same one compete for the same tasks. */
function signatureOf({ handlers, queues }: Config, client: Client): string {
  const { urls, namespace } = client.connection.transport.settings;
  const parts = [[...handlers.keys()].sort(), queues.map(([name]) => name).sort(), urls.toSorted(), namespace];
  // A child without its parent's codecs would store plain values, and one without a batch handler would get batches.
  const batched = [...handlers].flatMap(([kind, { batch }]) => (batch ? kind : [])).sort();
  return createHash("sha256")
    .update(JSON.stringify([parts, client.values?.names, client.encodesTexts, batched]))
    .digest("hex");
}

const claimed = new Set<string>();

/** Until the returned function is called, no other worker may have children that would be taken for this one's. */
export function claimChildren(config: Config, client: Client): () => void {
  const name = `${String(config.entry)}:${signatureOf(config, client)}`;
  if (claimed.has(name)) {
    throw new InvalidInput(
      "a child cannot tell two workers with the same kinds, queues and server apart; raise processes, or set entry",
    );
  }
  claimed.add(name);
  return () => void claimed.delete(name);
}

/** A word without a dash is the value of the flag before it. */
function childFlags(words: string[]): string[] {
  return words.filter((word, i) => !PARENT_ONLY.test(word.startsWith("-") ? word : (words[i - 1] ?? "")));
}

export function isolationOf(config: Config, client: Client): Isolation {
  const { entry = process.argv[1], processes, maxMemory } = config;
  if (!entry || entry === "-" || process.execArgv.some((flag) => /^(-e|-p|--eval|--print)/.test(flag))) {
    throw new InvalidInput("process isolation needs a program in a file");
  }
  const file = entry instanceof URL || entry.startsWith("file:") ? fileURLToPath(entry) : entry;
  const args = [...childFlags(process.execArgv), file, ...process.argv.slice(2)];
  const env: NodeJS.ProcessEnv = {
    ...process.env,
    [VARIABLE]: `${process.pid}:${config.concurrency}:${signatureOf(config, client)}:${JSON.stringify(config.taskLogs) ?? ""}`,
  };
  // With --inspect-brk, a child would wait for a debugger until it is taken for broken.
  if (env.NODE_OPTIONS)
    env.NODE_OPTIONS = env.NODE_OPTIONS.split(" ")
      .filter((flag) => !INSPECT.test(flag))
      .join(" ");
  const { added: testServer, transport } = client.connection;
  const { urls, namespace } = transport.settings;
  if (testServer) Object.assign(env, { SWITCHYARD_ADDRESS: urls.join(), SWITCHYARD_NAMESPACE: namespace });
  return { processes, maxMemory, debugPort: debugPort(), args, env };
}

/** Children take the ports after this process's, as those of node:cluster do. */
function debugPort(): number | undefined {
  const flags = [...process.execArgv, ...(process.env.NODE_OPTIONS?.split(" ") ?? [])];
  if (!flags.some((flag) => INSPECT.test(flag))) return undefined;
  return flags.some((flag) => ANY_PORT.test(flag)) ? 0 : process.debugPort + 1;
}

/** Runs handlers until the parent needs this process no more. The program's other workers do nothing here. */
export function serveParent(client: Client, config: Config): Promise<void> {
  const { concurrency, taskLogs = config.taskLogs, signature, idle } = role as Role;
  if (signature !== signatureOf(config, client)) {
    return new Promise((resolve) => {
      idle.push(resolve);
      process.once("beforeExit", () => resolve());
    });
  }
  (role as Role).signature = "";
  // A service manager may signal every process, but the parent decides when this one stops.
  for (const name of ["SIGTERM", "SIGINT"]) process.on(name, () => undefined);
  process.on("uncaughtExceptionMonitor", (error) => tell({ uncaught: partsOfCrash(client, error) }));

  const executor = new Executor(client, { ...config, concurrency, taskLogs }, tell, (started) => tell({ started }));
  const { port1, port2 } = new MessageChannel();
  const relay = spawnThread({ slotTable: executor.slotTable.memory, port: port2 });
  return new Promise((resolve, reject) => {
    relay.on("error", reject).on("online", () => tell({ ready: true }));
    port1.on("message", (order: Order) => {
      hooks.adding = undefined;
      if (order.type !== "exit") return executor.receive(order);
      port1.close();
      relay.unref();
      for (const end of [resolve, ...idle]) end();
    });
  });
}

/** It writes at once, so that the parent knows what had started and ended if the process then crashes. */
function tell(report: ChildReport): void {
  const line = Buffer.from(JSON.stringify(report) + "\n");
  try {
    for (let written = 0; written < line.length;) written += writeSync(REPORTS_FD, line, written);
  } catch {
    killGroup(process.pid); // The parent is gone.
  }
}
