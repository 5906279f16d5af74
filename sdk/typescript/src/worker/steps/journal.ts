// What earlier runs of a task have recorded. It does no I/O.
import { createHash } from "node:crypto";
import type * as wire from "../../wire.js";

export interface Entry {
  step: wire.Step;
  position: number;
  children: wire.Step[];
}

export const hasFailed = ({ state }: wire.Step): boolean => state === "STEP_STATE_FAILED";
export const isFinished = (step: wire.Step): boolean => step.state === "STEP_STATE_COMPLETED" || hasFailed(step);

export class Journal {
  readonly entries = new Map<string, Entry>();
  /** The finished steps that the handler has yet to use. None is left once it begins a new one. */
  readonly ahead = new Set<string>();
  private epoch = 0;

  constructor(private readonly taskId: string) {}

  add({ steps = [], epoch = 0 }: wire.Journal): void {
    this.epoch = epoch;
    for (const step of steps) {
      if (step.type === "STEP_TYPE_CHILD") this.entries.get(step.name)?.children.push(step);
      else {
        this.entries.set(step.name, { step, position: this.entries.size, children: [] });
        if (isFinished(step)) this.ahead.add(step.name);
      }
    }
  }

  /** Returns a UUID of version 5. */
  key(name: string): string {
    const entry = this.entries.get(name);
    const epoch = entry ? (entry.step.epoch ?? 0) : this.epoch;
    const hash = createHash("sha1").update(this.taskId.replaceAll("-", ""), "hex").update(`${epoch}:${name}`).digest();
    hash[6] = (hash.readUInt8(6) & 0x0f) | 0x50;
    hash[8] = (hash.readUInt8(8) & 0x3f) | 0x80;
    return hash.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }
}
