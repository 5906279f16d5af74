// Notices when only a restart can help the worker.
import { MAX_PARKED } from "../slot-table.js";
import type { Host } from "./host.js";
import { log, post } from "./log.js";

const CHILDLESS = 120_000;

export class Health {
  private problem = "";
  private takingAt: number | undefined;

  check(hosts: readonly Host[], now: number, stuck: boolean): void {
    // Under a memory limit, a new child may have to wait for the tasks of an old one.
    const working = hosts.some((host) => host.taking || (host.retired && host.leases.size));
    if (this.takingAt === undefined || working) this.takingAt = now;
    let problem = "";
    if (stuck)
      problem = "all handlers hang or wait for subtasks, and enforceConcurrency allows no more until one returns";
    else if (hosts.some((host) => host.parked.size >= MAX_PARKED))
      problem = `${MAX_PARKED} handlers hang or wait for subtasks`;
    else if (now > this.takingAt + CHILDLESS) problem = "no child process starts";
    if (problem === this.problem) return;
    this.problem = problem;
    post({ type: "health", problem });
    if (problem) log("error", `the worker needs a restart: ${problem}`);
    else log("info", "the worker has recovered");
  }
}
