// Decides which of a client's addresses gets a request. It does no I/O and reads no clock.
export const MAX_QUEUES = 1024;
const MAX_OWNERS = 64;
const SHUN = 5000;
const FIRST_GAP = 2000;
const LONGEST_GAP = 60_000;

const mix = (bits: bigint): bigint => BigInt.asUintN(64, bits * 0x9e3779b97f4a7c15n);

/** Returns where the server puts a task that has neither a key nor a unique value. */
export function partitionOf(id: string, partitions: number): number {
  const all = BigInt("0x" + id.replace(/-/g, ""));
  const bits = mix((all >> 64n) ^ (all << 32n) ^ BigInt.asUintN(32, all >> 32n));
  return Number((mix(bits ^ (bits >> 32n)) * BigInt(partitions)) >> 64n);
}

/** Addresses go by their index. */
export class Routes {
  /** The node at each address, if it is known. */
  readonly nodes: (string | undefined)[] = [];
  readonly #count: number;
  readonly #seed: number;
  readonly #shunnedUntil: number[] = [];
  /** The last hint for each queue. */
  readonly #owners = new Map<string, string[]>();
  #current: number;
  #askAt = -Infinity;
  #gap = FIRST_GAP;

  constructor(count: number, seed: number) {
    this.#count = count;
    this.#seed = seed;
    this.#current = seed % count;
  }

  /** `spec` is the JSON of a task that is added alone. */
  choose(queue: string, spec: string | undefined, now: number): number {
    const owners = this.#owners.get(queue) ?? [];
    let first = this.#seed;
    if (spec && owners.length > 1) {
      const { id, key, unique } = JSON.parse(spec) as { id: string; key?: string; unique?: object };
      if (!key && !unique) first = partitionOf(id, owners.length);
    }
    for (let i = 0; i < owners.length; i++) {
      const owner = owners[(first + i) % owners.length];
      const at = this.nodes.indexOf(owner);
      if (owner && at >= 0 && now >= (this.#shunnedUntil[at] ?? 0)) return at;
    }
    return this.#current;
  }

  /** Hints lead there again only once it has said who it is, since a new owner does not revoke an old hint. */
  leave(at: number, now: number): void {
    this.nodes[at] = "";
    this.#shunnedUntil[at] = now + SHUN;
    if (at === this.#current) this.#current = (at + 1) % this.#count;
  }

  /** Notes the hint that an address has sent, and reports whether to ask all addresses who they are. */
  hinted(at: number, queue: string, owners: string[] | undefined, now: number): boolean {
    if (!Array.isArray(owners) || !owners.length || owners.length > MAX_OWNERS) return false;
    this.#owners.set(queue, owners);
    if (this.#owners.size > MAX_QUEUES) this.#owners.delete(this.#owners.keys().next().value as string);
    // A sole owner sends no hint: this is another node.
    if (owners.length === 1 && owners[0] === this.nodes[at]) this.nodes[at] = "";
    if (now < this.#askAt || owners.every((owner) => !owner || this.nodes.includes(owner))) return false;
    this.#gap = now > this.#askAt + LONGEST_GAP ? FIRST_GAP : Math.min(2 * this.#gap, LONGEST_GAP);
    this.#askAt = now + this.#gap;
    return true;
  }
}
