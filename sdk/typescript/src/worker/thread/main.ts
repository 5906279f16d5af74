// The worker's thread. The build bundles this file into a string.
import type { ClientRequest } from "node:http";
import { parentPort, workerData } from "node:worker_threads";
import type { Load } from "../../credentials.js";
import { ServerError, SwitchyardError } from "../../errors.js";
import { nodeSender } from "../../platform.js";
import { now } from "../../retries.js";
import { retryable, Transport } from "../../transport.js";
import type * as wire from "../../wire.js";
import { SlotTable } from "../slot-table.js";
import type { Plan, Problem, ToThread } from "../messages.js";
import type { ThreadData } from "../spawn.js";
import { Children } from "./children.js";
import { MainThread } from "./host.js";
import { log, post } from "./log.js";
import { relay } from "./relay.js";
import { problemOf, Stop, Supervisor } from "./supervisor.js";

/** The code of a thread is evaluated as CommonJS. */
declare const require: Load;

const { plan, slotTable: memory, port } = workerData as ThreadData;
const slotTable = new SlotTable(memory);

/** Closes only the sending side. That ends a poll, and an answer on its way still arrives. */
function halfClose(request: ClientRequest, end: () => void): void {
  if (request.writableFinished) request.socket?.end();
  else end();
}

async function supervise(plan: Plan): Promise<Problem | undefined> {
  const stop = new Stop();
  let { token } = plan;
  parentPort?.on("message", (message: ToThread) => {
    if (message.type === "token") token = message.token;
    else {
      stop.now ||= message.now;
      stop.controller.abort();
    }
  });
  const { settings, isolation, killAfter } = plan;
  const currentToken = token === undefined ? undefined : (): string => token as string;
  const warn = (message: string): void => log("warn", message);
  const transport = new Transport(
    settings,
    nodeSender(settings, require, warn, halfClose),
    require,
    warn,
    currentToken,
  );

  const stopped = new Promise<undefined>((resolve) =>
    stop.controller.signal.addEventListener("abort", () => resolve(undefined)),
  );
  const info = await Promise.race([reach(transport), stopped]);
  if (!info) return undefined;
  post({ type: "ready" });
  return new Supervisor(plan, transport, info, stop, (events) =>
    isolation
      ? new Children(events, isolation, killAfter)
      : new MainThread(events, slotTable, port, plan.enforceConcurrency),
  ).run();
}

async function reach(transport: Transport): Promise<wire.ServerInfo> {
  for (let timeout = 1000; ; timeout = Math.min(2 * timeout, 30_000)) {
    try {
      return await transport.serverInfo(now() + timeout);
    } catch (error) {
      if (!retryable(error)) throw error;
      log("warn", `waiting for the server: ${error.message}`);
    }
  }
}

if (plan) {
  void supervise(plan)
    .catch((error: unknown): Problem => {
      if (!(error instanceof SwitchyardError)) throw error;
      return error instanceof ServerError ? problemOf(error) : { message: error.message };
    })
    .then((problem) => post({ type: "done", problem }));
} else {
  relay(slotTable, port);
}
