// Refuses a wait for a message that has lost a race which its promise does not show, as inside an async function. It
// cannot be abandoned, since the function may still use the message. That stays in the journal for a redrive.
import { about } from "../../steps/errors.js";
import { soon } from "../turns.js";
import type { Call } from "./call.js";
import { invalid } from "./errors.js";
import type { Run } from "./run.js";

/** A new wait is compared with so many open ones. */
const MAX_RIVALS = 16;

const PROBLEM =
  "it has lost a race in or against an async function or a timer, and would consume a message that nothing reads; " +
  "race the very promises of the steps, or give nextMessage a timeout";

/** Identifies the outermost function of those that wait. */
function rootOf(waiters: NodeJS.CallSite[]): string | undefined {
  const frame = waiters.at(-1);
  return frame && [frame.getFileName(), frame.getFunctionName(), frame.getEnclosingLineNumber()].join();
}

const shareName = (a: Call, b: Call): boolean => !!a.plan.messages?.some((name) => b.plan.messages?.includes(name));

export class HiddenLosers {
  /** The root of each open wait when it was last awaited. It has another one once it has lost. */
  private readonly roots = new Map<Call, string>();
  /** The losers that have got a message to which the handler has not reacted, with their former roots. */
  private readonly unanswered = new Map<Call, string>();
  private readonly scheduled = new Set<Call>();

  constructor(private readonly run: Run) {}

  /** Something has begun to wait for the call. */
  awaited(call: Call): void {
    if (this.scheduled.has(call) || !this.run.calls.has(call.name)) return;
    this.scheduled.add(call);
    soon(() => void this.check(call));
  }

  /** Gives a call its value, and notes if that seems to reach nobody. */
  async deliver(call: Call, value: unknown): Promise<void> {
    const waiters = await call.promise.waiters();
    const root = this.roots.get(call);
    const { called } = this.run.scheduler.order;
    const before = called.size;
    call.resolve(value);
    // The handler need not react to a member of Promise.all.
    if (!value || !root || rootOf(waiters) === root || waiters.some((frame) => frame.isPromiseAll())) return;
    soon(() => {
      if (call.seen && called.size === before) this.unanswered.set(call, root);
    });
  }

  leave(call: Call): void {
    this.roots.delete(call);
  }

  /** Throws if emptying the journal or finishing may lose a message. */
  checkEnd(): void {
    const [loser] = this.unanswered.keys();
    if (loser) throw invalid(about(loser.name, PROBLEM));
  }

  /** Follows the completion of the handler. The server counts such a message as read. */
  warnOfUnread(): void {
    const [loser] = this.unanswered.keys();
    if (loser) this.run.job.warnWorker(about(loser.name, "it has lost a race, so its message is probably unread"));
  }

  private async check(call: Call): Promise<void> {
    this.scheduled.delete(call);
    const rivals = [...this.roots].filter(([other]) => other !== call && shareName(other, call)).slice(-MAX_RIVALS);
    const calls = [call, ...rivals.map(([rival]) => rival)];
    const [root, ...roots] = (await Promise.all(calls.map(({ promise }) => promise.waiters()))).map(rootOf);
    if (!root || this.run.over) return;
    if (this.run.calls.has(call.name)) this.roots.set(call, root);
    const lost = rivals.filter(
      ([rival, former], i) => roots[i] !== former && rival.promise.awaited && !rival.abandoned,
    );
    const loser = [...this.unanswered, ...lost].find(([other, former]) => former === root && shareName(other, call));
    if (loser) this.run.end(invalid(about(loser[0].name, PROBLEM)));
  }
}
