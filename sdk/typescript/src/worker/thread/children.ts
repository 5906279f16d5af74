// The child processes of a worker with process isolation.
import { type ChildProcess, spawn } from "node:child_process";
import type { Duplex } from "node:stream";
import { now } from "../../retries.js";
import type * as wire from "../../wire.js";
import type { ChildReport, Isolation, Order, Outcome } from "../messages.js";
import { type Events, Host, type Hosts } from "./host.js";
import type { Lease } from "./leases.js";
import { log } from "./log.js";
import { killGroup, onLines } from "../pipes.js";

const START_LIMIT = 60_000;
/** A child that keeps dying is started no more often than this. */
const RESTART_GAP = 500;
/** So many children can run suspects, or as many as there are ordinary ones. Each ends when it has been idle for a while. */
const SPARES = 4;
const SPARE_IDLE = 5000;
/** A process that lives for longer after an uncaught exception has not died of it. */
const CRASH_WINDOW = 10_000;

/** Up to this multiple of its memory, a child may finish its tasks. */
const MEMORY_TOLERANCE = 1.25;

const mebibytes = (bytes: number): string => `${Math.round(bytes / (1 << 20))} MiB`;

export class Children implements Hosts {
  readonly all: Child[] = [];
  closing = false;
  /** A child has become ready, so the program is right, and whatever ends a later start may pass. */
  proven = false;
  private sparedAt = -Infinity;
  /** The number of children whose start is only a matter of time. */
  private starting = 0;
  /** The number of replacements that wait for an old child to end. */
  private postponed = 0;

  constructor(
    readonly events: Events,
    readonly isolation: Isolation,
    readonly killAfter: number,
  ) {
    for (let i = 0; i < isolation.processes; i++) this.start(0);
  }

  replace(pause: number): void {
    if (this.hasRoom()) return this.start(pause);
    this.postponed++;
    const busy = this.all.flatMap((child) => (child.retired ? [...child.leases.values()] : []));
    if (busy.length)
      log("warn", `because of maxMemory, a new process waits for tasks to end: ${busy.slice(0, 5).join(", ")}`);
  }

  startPostponed(): void {
    if (!this.postponed || !this.hasRoom()) return;
    this.postponed--;
    this.start(0);
  }

  /** Under a memory limit, there are at most twice as many children as usual, or the limit would mean nothing. */
  private hasRoom(): boolean {
    const { maxMemory, processes } = this.isolation;
    const ordinary = this.all.filter((child) => !child.dedicated);
    if (!maxMemory || ordinary.length + this.starting < 2 * processes) return true;
    // These would never end without a new child to run their subtasks.
    return !this.starting && ordinary.every((child) => child.retired && child.parked.size && !child.load);
  }

  private start(pause: number): void {
    this.starting++;
    setTimeout(() => {
      this.starting--;
      if (!this.closing) this.all.push(new Child(this));
    }, pause);
  }

  /** Returns the first port for a debugger that no child has. */
  freeDebugPort(): number | undefined {
    let port = this.isolation.debugPort;
    while (port && this.all.some((child) => child.debugPort === port)) port++;
    return port;
  }

  spare(): Host | undefined {
    const spares = this.all.filter((child) => child.dedicated);
    const idle = spares.find((child) => child.ready && !child.retired && !child.leases.size && !child.reserved);
    if (idle || this.closing || now() < this.sparedAt + RESTART_GAP) return idle;
    // One that waits for a subtask must leave room for it, since that may be a suspect too.
    const limit = Math.max(SPARES, this.isolation.processes) * (spares.every((child) => child.parked.size) ? 4 : 1);
    if (spares.length < limit && spares.every((child) => child.ready)) {
      this.sparedAt = now();
      this.all.push(new Child(this, true));
    }
    return undefined;
  }

  async close(): Promise<void> {
    this.closing = true;
    await Promise.all(this.all.map((child) => child.dismiss()));
  }
}

class Child extends Host {
  private readonly process: ChildProcess;
  readonly debugPort: number | undefined;
  private readonly orders: Duplex | undefined;
  private readonly gone: Promise<void>;
  private readonly startedAt = now();
  private readonly running = new WeakSet<Lease>();
  private deadline: NodeJS.Timeout;
  ready = false;
  private used = false;
  private busyAt = now();
  private uncaught: { error: wire.ErrorParts; at: number } | undefined;
  private dismissed = false;
  /** It was killed because one of its handlers blocked the others. */
  private frozen = false;
  /** What becomes of the running tasks, if the worker has killed the process. */
  private killOutcome: Outcome | undefined;

  constructor(
    private readonly pool: Children,
    readonly dedicated = false,
  ) {
    super(pool.events);
    const { args, env } = pool.isolation;
    this.debugPort = pool.freeDebugPort();
    const inspect = this.debugPort === undefined ? [] : [`--inspect=127.0.0.1:${this.debugPort}`];
    // It leads a group of its own, so that a kill also ends the programs that its handlers have started.
    this.process = spawn(process.execPath, [...inspect, ...args], {
      env,
      detached: true,
      windowsHide: true,
      stdio: ["ignore", "inherit", "inherit", "pipe", "pipe"],
    });
    const pipes = (this.process.stdio as unknown[] | undefined)?.slice(3) ?? [];
    for (const pipe of pipes) onLines(pipe as Duplex, (report) => this.onReport(report as ChildReport));
    this.orders = pipes[0] as Duplex | undefined;
    this.deadline = setTimeout(() => this.end(), START_LIMIT);
    this.process.on("exit", () => this.end());
    this.gone = new Promise<string>((resolve) => {
      this.process.on("error", (error) => resolve(error.message));
      this.process.on("close", (code, signal) => resolve(signal ?? `exit code ${code}`));
    }).then((how) => this.exited(how));
  }

  get taking(): boolean {
    return this.ready && !this.retired && !this.dedicated;
  }

  send(order: Order): void {
    this.used = true;
    this.orders?.write(JSON.stringify(order) + "\n");
  }

  started(lease: Lease): boolean {
    return this.running.has(lease);
  }

  recall({ slot, task }: Lease): void {
    this.send({ type: "recall", slot, token: task.leaseToken });
  }

  kill(lease: Lease): void {
    if (this.killOutcome) return;
    if (this.debugPort !== undefined && lease.stop !== "shutdown") {
      return log("warn", `${String(lease)} has not stopped, but its process stays, since it may be at a breakpoint`);
    }
    log("warn", `killing process ${this.process.pid}, because ${String(lease)} has not stopped`);
    this.killOutcome = { verdict: "stopped" };
    this.retire();
    this.end();
  }

  override blocked(lease: Lease): void {
    if (this.debugPort !== undefined) return;
    if (this.killOutcome || !this.leases.values().some((other) => other !== lease && this.started(other))) return;
    this.frozen = true;
    this.kill(lease);
  }

  /** Lets the program end by itself, for a while. */
  dismiss(): Promise<void> {
    if (!this.dismissed) {
      this.dismissed = true;
      this.send({ type: "exit" });
      clearTimeout(this.deadline);
      this.deadline = setTimeout(() => this.end(), this.ready && !this.leases.size ? this.pool.killAfter : 0);
    }
    return this.gone;
  }

  private onReport(report: ChildReport): void {
    // A child reports its memory all the time, so this needs no timer.
    if (this.dedicated && (!this.ready || this.leases.size || this.reserved)) this.busyAt = now();
    else if (this.dedicated && now() > this.busyAt + SPARE_IDLE) this.retire();

    if (typeof report === "number" || "slot" in report) this.receive(report);
    else if ("started" in report) this.running.add(this.leases.get(report.started) as Lease);
    else if ("uncaught" in report) this.uncaught = { error: report.uncaught, at: now() };
    else if ("memory" in report) this.checkMemory(report.memory);
    else if ("recalled" in report) {
      const lease = this.leases.values().find(({ task }) => task.leaseToken === report.recalled);
      if (lease) this.events.ended(lease, { verdict: "released" });
    } else if (!this.dismissed) {
      clearTimeout(this.deadline);
      this.ready = true;
      this.pool.proven = true;
      this.events.changed();
    }
    if (this.retired && !this.leases.size) void this.dismiss();
    this.pool.startPostponed();
  }

  private checkMemory(memory: number): void {
    const { maxMemory } = this.pool.isolation;
    if (!maxMemory || memory <= maxMemory) return;
    const problem = `process ${this.process.pid} uses ${mebibytes(memory)}, and maxMemory is ${mebibytes(maxMemory)}`;
    if (!this.used) return this.events.fail(`before its first task, ${problem}`);
    if (!this.retired) {
      log("warn", `${problem}; replacing it`);
      this.retire();
      for (const lease of this.leases.values()) if (!this.started(lease)) this.recall(lease);
    }
    if (memory <= maxMemory * MEMORY_TOLERANCE) return;
    this.killOutcome ??= {
      verdict: "failed",
      imposed: true,
      error: { type: "WorkerCrashed", message: `killed, because ${problem}` },
    };
    this.end();
  }

  private retire(): void {
    if (this.retired) return;
    this.retired = true;
    if (!this.dedicated) this.pool.replace(Math.max(this.startedAt + RESTART_GAP - now(), 0));
  }

  private end(): void {
    if (this.process.pid) killGroup(this.process.pid);
  }

  private exited(how: string): void {
    clearTimeout(this.deadline);
    this.pool.all.splice(this.pool.all.indexOf(this), 1);
    const thrown = this.uncaught && now() < this.uncaught.at + CRASH_WINDOW ? this.uncaught.error : undefined;
    const guess = how === "SIGKILL" || how === "SIGABRT" ? ", perhaps for lack of memory" : "";
    const why = thrown ? ` after an uncaught ${thrown.type}: ${thrown.message}` : this.ready ? guess : "";
    const message = `process ${this.process.pid} has ended with ${how}${why}`;
    if (!this.pool.proven && !this.dismissed) {
      const entry = this.pool.isolation.args.join(" ");
      const advice = `a child runs \`${entry}\` again; name another file as entry, or skip the rest with isWorkerChild`;
      return this.events.fail(
        `${message} before it ran a worker with the same kinds, queues and server, and the same codecs and batch handlers; ${advice}`,
      );
    }
    if (!this.killOutcome && !this.dismissed) log("error", `${message}; replacing it`);
    this.retire();
    this.pool.startPostponed();
    this.settleLeases(
      this.killOutcome ?? { verdict: "failed", imposed: true, error: { ...thrown, type: "WorkerCrashed", message } },
    );
    this.events.changed();
  }

  /** A crash counts only for a task that was alone, or that must not start again. */
  private settleLeases(killOutcome: Outcome): void {
    const leases = [...this.leases.values()];
    const several = leases.filter((lease) => this.started(lease)).length > 1;
    const crashed = killOutcome.verdict === "failed";
    if (several && killOutcome.error) killOutcome.error.message += "; any of its tasks may be the cause";
    for (const lease of leases) {
      const started = this.started(lease);
      const again = started && crashed && several && !lease.stop && !lease.kind.atMostOnce;
      if (started && (crashed || this.frozen || lease.stop === "timeout")) this.events.suspected(lease, again);
      if (this.frozen && lease.stop === "timeout" && !lease.aborted && !lease.kind.atMostOnce) lease.stop = undefined;
      if (!again) this.events.ended(lease, started ? killOutcome : { verdict: "released" });
    }
  }
}
