// One call of Promise.race, any or all, as its members see it. They share one or both of its built-in functions.

export type Settler = (value: unknown) => never;

/** Each member of allSettled counts as an "all" of its own. In an "adoption", another promise follows the one member. */
type Kind = "race" | "any" | "all" | "adoption";

function kindOf(caller: string | undefined): Kind {
  if (caller === "race" || caller === "any") return caller;
  return caller === "all" || caller === "allSettled" ? "all" : "adoption";
}

const bySettler = new WeakMap<Settler, Combinator>();

export class Combinator {
  /** How many of its members are promises of steps. */
  size = 0;
  /** A member that is no promise of a step has won. That shows only when a step ends. */
  wonByOther = false;
  private fulfilments = 0;
  /** The member that has ended it. */
  private winner: object | undefined;

  private constructor(
    private kind: Kind,
    private readonly fulfilled: Settler,
  ) {}

  /** `caller` returns the name of the built-in function that has called `then`, if the engine tells it. */
  static join(fulfilled: Settler, rejected: Settler, caller: () => string | undefined): Combinator {
    const race = bySettler.get(fulfilled);
    if (race) race.kind = bySettler.has(rejected) ? "race" : "any";
    let combinator = race ?? bySettler.get(rejected);
    if (!combinator) {
      combinator = new Combinator(kindOf(caller()), fulfilled);
      bySettler.set(fulfilled, combinator).set(rejected, combinator);
    }
    combinator.size++;
    return combinator;
  }

  get isRace(): boolean {
    return this.kind === "race" || this.kind === "any";
  }

  /** The function that resolves its result, if its members have that and it has not ended. */
  get resolvers(): Settler[] {
    return this.kind === "all" || this.ended || this.fulfilments ? [] : [this.fulfilled];
  }

  get ended(): boolean {
    return this.wonByOther || !!this.winner;
  }

  endedWithout(member: object): boolean {
    return this.ended && this.winner !== member;
  }

  /** Its result holds the member's outcome. Once true, that stays true. */
  passedOn(member: object): boolean {
    return this.isRace ? this.winner === member : this.fulfilments === this.size;
  }

  fulfil(member: object, fulfilled: Settler, value: unknown): unknown {
    this.fulfilments++;
    return this.isRace ? this.claim(member, (resolve) => resolve(value)) : fulfilled(value);
  }

  reject(member: object, rejected: Settler, error: unknown): unknown {
    if (this.kind === "race") return this.claim(member, (_, reject) => reject(error));
    if (!this.isRace) this.winner ??= member;
    return rejected(error);
  }

  /** A resolver reads the `then` of its argument at once, unless the race is over. */
  private claim(member: object, then: (resolve: Settler, reject: Settler) => void): void {
    if (this.ended) return;
    this.wonByOther = true;
    const get = (): unknown => {
      this.wonByOther = false;
      this.winner = member;
      return then;
    };
    this.fulfilled(Object.defineProperty({}, "then", { get }));
  }
}
