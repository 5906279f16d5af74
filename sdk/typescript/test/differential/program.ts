// Draws programs from seeds. Each race is decided by a gate: a wait that only the driver ends.
import { defineTask, NotRetryable } from "@switchyard/sdk";
import { StepFailed, type WorkflowSteps } from "@switchyard/sdk/steps";

export type Random = (below: number) => number;

export function randomOf(seed: number): Random {
  let state = Math.imul(seed + 1, 0x9e3779b9);
  return (below) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

export const part = defineTask({ kind: "part" });

/** How often the function of each idempotency key has run, and what it has seen. */
export type Effects = Record<string, string[]>;

export interface World {
  /** What the program has made of each journal that it has continued from. */
  earlier: string[];
  steps: WorkflowSteps;
  effects: Effects;
  /** How often the handler has started before. */
  starts: number;
  /** The gates in the order in which the program has passed them. */
  passed: string[];
  /** Resolves once a step has its outcome. */
  ended(name: string): Promise<unknown>;
}

/** A branch has its own messages, and remembers its last value. */
interface Branch {
  inbox: string;
  last: unknown;
}

type Operation = (world: World, name: string, branch: Branch) => Promise<unknown>;
export type Program = (world: World) => Promise<unknown>;

const HOUR = 3600_000;

function typeOf(error: unknown): string {
  if (!(error instanceof StepFailed)) throw error;
  return `${error.step}: ${error.type}`;
}

function effect({ steps, effects }: World, name: string, seen: unknown): number {
  return (effects[steps.key(name)] ??= []).push(`${name} after ${JSON.stringify(seen)}`);
}

class Generator {
  private readonly hours = new Map<string, number>();

  constructor(
    private readonly random: Random,
    private readonly onlyReleasedCalls: boolean,
    /** A continuation refuses losers that go on and may consume a message. */
    private readonly continues: boolean,
  ) {}

  block(depth: number, least = 1): Operation {
    const operations = this.some(least, least + 1, () => this.operation(depth));
    return async (world, name, branch) => {
      const values = [];
      for (const [i, operation] of operations.entries()) {
        branch.last = await operation(world, `${name}.${i}`, branch);
        values.push(branch.last);
      }
      return values;
    };
  }

  private operation(depth: number): Operation {
    const simple = [this.step, this.step, this.gate, this.raceOfSteps];
    if (!this.onlyReleasedCalls) simple.push(this.message, this.first, this.ownAttempts);
    if (this.continues) simple.push(this.approval, this.approval);
    const nested = [...(this.continues ? [] : [this.race, this.race]), this.parallel, this.loop, this.saga];
    return depth && this.random(3) ? this.pick(nested).call(this, depth - 1) : this.pick(simple).call(this);
  }

  private step(): Operation {
    const outcome = this.random(10);
    return (world, name, { last }) =>
      world.steps.run(name, () => {
        const calls = effect(world, name, last);
        if (outcome === 0) throw new NotRetryable("declined", { type: "Declined" });
        if (outcome === 1 && calls === 1) throw new Error("away");
        return name;
      });
  }

  private ownAttempts(): Operation {
    const failures = this.random(4);
    return (world, name, { last }) => {
      const action = () => (effect(world, name, last) > failures ? name : Promise.reject(new RangeError("away")));
      return world.steps.run(name, action, { maxAttempts: 3, retry: { initial: 0 } }).catch(typeOf);
    };
  }

  private raceOfSteps(): Operation {
    const winner = this.random(2);
    return (world, name, { last }) => {
      const action = async (i: number) => {
        effect(world, `${name}.${i}`, last);
        if (i !== winner) await world.ended(`${name}.${winner}`);
        return i;
      };
      return Promise.race([0, 1].map((i) => world.steps.run(`${name}.${i}`, () => action(i))));
    };
  }

  /** It returns the very promise of a wait. */
  private wait(): Operation {
    return this.pick<Operation>([
      ({ steps }, name) => steps.sleep(name, this.timeOf(name)),
      ({ steps }, name) => steps.receive(name),
      ({ steps }, name) => steps.receive(name, { timeout: this.timeOf(name) }),
      ({ steps }, name) => steps.gather(name, [childOf(steps, name, 0)]),
    ]);
  }

  private gate(): Operation {
    const wait = this.random(4) ? this.wait() : gatherInAnyOrder;
    return async (world, name, branch) => {
      const value = await wait(world, name, branch);
      world.passed.push(name);
      return value;
    };
  }

  /** It often leaves a wait that a late signal can be sent for. */
  private approval(): Operation {
    return this.pick<Operation>([
      ({ steps }, name) => steps.receive(name, { timeout: this.timeOf(name) }),
      ({ steps }, name) => steps.first([steps.receive(`${name}.yes`), steps.receive(`${name}.no`)]),
    ]);
  }

  private message(): Operation {
    return ({ steps }, name, { inbox }) => steps.nextMessage(name, inbox, { timeout: this.timeOf(name) });
  }

  private first(): Operation {
    const waits = this.some(2, 3, () => (this.random(2) ? this.wait() : this.message()));
    return (world, name, branch) => world.steps.first(waits.map((wait, i) => wait(world, `${name}.${i}`, branch)));
  }

  /** The losers go on, as they do in JavaScript. */
  private race(depth: number): Operation {
    const any = this.random(2);
    const branches = this.some(2, 3, (): Operation => {
      const gate = this.gate();
      const rest = this.block(depth, 0);
      return async (world, name, branch) => [name, await gate(world, name, branch), await rest(world, name, branch)];
    });
    return (world, name) => {
      const promises = fork(branches, world, name);
      return any ? Promise.any(promises).catch(({ errors }) => errors.map(typeOf)) : Promise.race(promises);
    };
  }

  private parallel(depth: number): Operation {
    const settled = this.random(2);
    const branches = this.some(2, 3, () => this.block(depth));
    return async (world, name) => {
      const promises = fork(branches, world, name);
      if (!settled) return Promise.all(promises.map((promise) => promise.catch(typeOf)));
      return (await Promise.allSettled(promises)).map((one) => ("value" in one ? one.value : typeOf(one.reason)));
    };
  }

  private loop(depth: number): Operation {
    const body = this.block(depth);
    const rounds = 2 + this.random(2);
    return async (world, name, branch) => {
      const values = [];
      for (let i = 0; i < rounds; i++) values.push(await body(world, `${name}.${i}`, branch));
      return values;
    };
  }

  private saga(depth: number): Operation {
    const [body, undo, cleanUp] = [depth, 0, 0].map((depth) => this.block(depth));
    return async (world, name, branch) => {
      try {
        return await body(world, `${name}.try`, branch);
      } catch (error) {
        return [typeOf(error), await undo(world, `${name}.catch`, branch)];
      } finally {
        await cleanUp(world, `${name}.finally`, branch);
      }
    };
  }

  /** All deadlines are hours apart, so their order does not depend on when the waits begin. */
  private timeOf(name: string): number {
    if (!this.hours.has(name)) this.hours.set(name, 1 + 500 * this.random(10) + this.hours.size);
    return this.hours.get(name)! * HOUR;
  }

  private some<T>(least: number, most: number, make: () => T): T[] {
    return Array.from({ length: least + this.random(most - least + 1) }, make);
  }

  private pick<T>(choices: T[]): T {
    return choices[this.random(choices.length)];
  }
}

const fork = (branches: Operation[], world: World, name: string) =>
  branches.map((branch, i) => branch(world, `${name}.${i}`, { inbox: `${name}.${i}`, last: null }));

/** The driver finds a child by its key, and ends its delay. It returns its input. */
const childOf = (steps: WorkflowSteps, name: string, n: number) =>
  part.prepare(n, { key: steps.key(name), delay: "300d" });

const gatherInAnyOrder: Operation = async ({ steps, starts }, name) => {
  const inputs = [0, 1, 2].map((i) => (i + starts) % 3);
  const results = await steps.gather(
    name,
    inputs.map((n) => childOf(steps, name, n)),
  );
  return Object.fromEntries(inputs.map((n, i) => [n, results[i]]));
};

export function programOf(random: Random, onlyReleasedCalls: boolean): Program {
  const continuations = onlyReleasedCalls || random(3) ? 0 : 1 + random(2);
  const main = new Generator(random, onlyReleasedCalls, continuations > 0).block(2, 2);
  return async (world) => {
    const values = await main(world, "s", { inbox: "s", last: null }).catch(typeOf);
    const outcomes = [...world.earlier, JSON.stringify({ values, passed: world.passed })];
    return outcomes.length > continuations ? outcomes : world.steps.continueAsNew(outcomes);
  };
}
