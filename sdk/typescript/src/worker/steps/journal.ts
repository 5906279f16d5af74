// What a run knows of its task's journal. It does no I/O.
import { createHash } from "node:crypto";
import type * as wire from "../../wire.js";
import type { StepName } from "./names.js";

export interface Entry {
  step: wire.Step;
  position: number;
  children: wire.Step[];
}

export const hasFailed = ({ state }: wire.Step): boolean => state === "STEP_STATE_FAILED";
export const isFinished = (step: wire.Step): boolean => step.state === "STEP_STATE_COMPLETED" || hasFailed(step);
export const isWaiting = (step?: wire.Step): boolean => step?.state === "STEP_STATE_WAITING";
export const isRetrying = (step?: wire.Step): boolean => step?.state === "STEP_STATE_RETRYING";
export const isAbandoned = (step?: wire.Step): boolean => step?.state === "STEP_STATE_ABANDONED";

export class Journal {
  readonly entries = new Map<string, Entry>();
  /** The finished steps that the handler has yet to use. None is left once it begins a new one. */
  readonly ahead = new Set<string>();
  /** The order up to which all outcomes are known. */
  known = 0;
  /** It rises when a redrive discards steps. */
  private epoch = 0;
  /** The highest order that the server has mentioned. */
  private highest = 0;
  private readonly byOrder = new Map<number, wire.Step>();
  /** The name of the entry that has each former name. */
  private readonly renamed = new Map<string, string>();

  constructor(private readonly taskId: string) {}

  /** A step has ended whose outcome has to be read. */
  get behind(): boolean {
    return this.highest > this.known;
  }

  /** The number of entries, with those of children. */
  get size(): number {
    let size = this.entries.size;
    for (const { children } of this.entries.values()) size += children.length;
    return size;
  }

  /** Takes what earlier runs have recorded. */
  load(journal: wire.Journal): void {
    this.epoch = journal.epoch ?? 0;
    this.read(journal);
    for (const [name, { step }] of this.entries) if (isFinished(step)) this.ahead.add(name);
  }

  /** Takes all pages of a read. */
  read({ steps = [], order = 0 }: wire.Journal): void {
    this.known = Math.max(this.known, order);
    for (const step of steps) {
      if (step.type === "STEP_TYPE_CHILD") this.entries.get(step.name)?.children.push(step);
      else this.put(step);
    }
  }

  /** Takes the answer to a record. */
  answered({ step, order = 0 }: wire.Item): void {
    this.highest = Math.max(this.highest, order);
    if (step) this.put(step);
  }

  step(name: string): wire.Step | undefined {
    return this.entries.get(name)?.step;
  }

  /** Returns the step that has this former name. */
  formerly(formerName: string): wire.Step | undefined {
    const name = this.renamed.get(formerName);
    return name === undefined ? undefined : this.step(name);
  }

  /** Returns the name of the step that has completed or failed with this order, if any. */
  finishedAt(order: number): string | undefined {
    const step = this.byOrder.get(order);
    return step && isFinished(step) ? step.name : undefined;
  }

  /** Returns the name of the first completed function that is not among these. */
  completedBesides(names: Set<string>): string | undefined {
    for (const [name, { step }] of this.entries) {
      if (step.type === "STEP_TYPE_RUN" && step.state === "STEP_STATE_COMPLETED" && !names.has(name)) return name;
    }
    return undefined;
  }

  /** Returns a UUID of version 5. */
  key({ recorded, identity }: StepName): string {
    const epoch = this.epochOf(recorded);
    const hash = createHash("sha1")
      .update(this.taskId.replaceAll("-", ""), "hex")
      .update(`${epoch}:${identity}`)
      .digest();
    hash[6] = (hash.readUInt8(6) & 0x0f) | 0x50;
    hash[8] = (hash.readUInt8(8) & 0x3f) | 0x80;
    return hash.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  epochOf(name: string): number {
    const step = this.step(name);
    return step ? (step.epoch ?? 0) : this.epoch;
  }

  private put(step: wire.Step): void {
    const position = this.entries.get(step.name)?.position ?? this.entries.size;
    this.entries.set(step.name, { step, position, children: [] });
    if (step.formerName) this.renamed.set(step.formerName, step.name);
    if (!step.order) return;
    this.byOrder.set(step.order, step);
    this.highest = Math.max(this.highest, step.order);
    while (this.byOrder.has(this.known + 1)) this.known++;
  }
}
