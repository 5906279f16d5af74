import { type MessagePort, Worker as Thread } from "node:worker_threads";
import type { Plan } from "./messages.js";

/** The build puts the code of thread/main.ts here. */
declare const THREAD_SOURCE: string;

export interface ThreadData {
  /** The thread of a child process has none, and only passes orders on. */
  plan?: Plan;
  slotTable: SharedArrayBuffer;
  /** The executor is at the other end. */
  port: MessagePort;
}

/** The thread runs none of the program's loaders and instrumentation. */
export function spawnThread(workerData: ThreadData): Thread {
  const env = { ...process.env, NODE_OPTIONS: "" };
  return new Thread(THREAD_SOURCE, { eval: true, execArgv: [], env, workerData, transferList: [workerData.port] });
}
