// The warnings about a run that also show on its task.
import { fieldsOf } from "./fields.js";
import { ignore } from "./promise.js";
import type { Run } from "./run.js";

/** A task keeps no more. */
const MAX_WARNINGS = 10;

export class Warnings {
  private readonly topics = new Set<string>();

  constructor(private readonly run: Run) {}

  /** The code does not fit the journal. */
  changed(text: string): Promise<void> | undefined {
    this.run.job.warn(text);
    return this.isNew(text) ? this.record(text) : undefined;
  }

  /** It warns once for each topic, since a loop meets the same fields in each turn. Readers of the task's log get nothing. */
  dropped(text: string, topic = text): Promise<void> | undefined {
    if (!this.isNew(topic)) return undefined;
    this.run.job.warnWorker(text);
    return this.record(text);
  }

  private isNew(topic: string): boolean {
    const { size } = this.topics;
    return size < MAX_WARNINGS && this.topics.add(topic).size > size;
  }

  /** No task fails because of a warning. */
  private record(text: string): Promise<void> | undefined {
    const { run } = this;
    if (run.ending || !run.serverHas("run_warnings")) return undefined;
    return run.scheduler.work("", () => run.record({ fields: fieldsOf({ warnings: [text] }) }).catch(ignore));
  }
}
