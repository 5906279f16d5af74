// Adds a list of tasks, request by request. An unavailable partition holds back only the tasks that must follow its own.
import type { Adds } from "./adds.js";
import { type ServerError, Unavailable } from "./errors.js";
import type { TaskRef, Unique } from "./options.js";
import type { Prepared } from "./task.js";
import { type Answer, fitting, retryable } from "./transport.js";

/** So many requests in a row may add nothing, as long as the server answers. */
const MAX_FAILURES = 3;

interface Target {
  adds(queue: string, stickyWorker: string): Pick<Adds, "addMany">;
}

export class Batch {
  /** The answer for all further tasks, which are not sent. */
  stop: ServerError | undefined;
  /** The errors of the tasks that a repetition may yet add, by their IDs and by `orderOf`. */
  readonly #unavailable = new Map<string, ServerError>();
  readonly #answered: (task: Prepared, answer: Answer) => void;
  #failures = 0;

  constructor(answered: (task: Prepared, answer: Answer) => void) {
    this.#answered = answered;
  }

  async add(target: Target, tasks: Prepared[], encode: (task: Prepared) => string): Promise<void> {
    for (const group of groups(tasks)) {
      const [{ queue, stickyWorker }] = group as [Prepared];
      const waiting = group.map((task) => ({ task, spec: encode(task) }));
      while (waiting.length) {
        const count = fitting(waiting, ({ spec }) => spec.length);
        const some = waiting.splice(0, count).filter(({ task }) => this.#mayGo(task));
        if (!some.length) continue;
        const answers = await target.adds(queue, stickyWorker).addMany(some.map(({ spec }) => spec));
        some.forEach(({ task }, i) => this.#settle(task, answers[i] as Answer));
        this.#failures = answers.every(retryable) ? this.#failures + 1 : 0;
        // Each further request would take as long to fail.
        if (this.#failures >= (answers[0] instanceof Unavailable ? 1 : MAX_FAILURES))
          this.stop = answers[0] as ServerError;
      }
    }
  }

  #mayGo(task: Prepared): boolean {
    const { after = [], batch = task } = task.fields as { after?: TaskRef[]; batch?: TaskRef };
    const names = [orderOf(task), ...[batch, ...after].map(({ id }) => id)];
    const error = this.stop ?? names.map((name) => this.#unavailable.get(name)).find(Boolean);
    if (error) this.#settle(task, error);
    return !error;
  }

  #settle(task: Prepared, answer: Answer): void {
    if (retryable(answer)) this.#unavailable.set(task.id, answer).set(orderOf(task), answer);
    this.#answered(task, answer);
  }
}

/** Tasks for which this is the same must keep their order. */
const orderOf = ({ queue, key, fields, id }: Prepared): string =>
  `${queue}/${key || ((fields.unique as Unique | undefined)?.value ?? id)}`;

/** Groups tasks by request. One that names other tasks must not overtake them. */
function groups(tasks: Prepared[]): Prepared[][] {
  const all: Prepared[][] = [];
  const open = new Map<string, Prepared[]>();
  for (const task of tasks) {
    const name = `${task.queue}/${task.stickyWorker}`;
    let group = open.get(name);
    if (!group || ((task.fields.after ?? task.fields.batch) && group !== all.at(-1))) {
      group = [];
      all.push(group);
      open.set(name, group);
    }
    group.push(task);
  }
  return all;
}
