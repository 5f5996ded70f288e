import type { ClientLinks } from "../../../cluster/placement/rpc/client-links.ts";
import type { ReplicaSelector } from "../../../cluster/placement/rpc/replica-selector.ts";
import { shardAt } from "../../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../../core/metadata/generations.ts";
import { type Home, homeOf, isInside } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { LivesElsewhere, type Reads, sees, TableMissing } from "../api.ts";
import { tableOwnersOf } from "./table-owners.ts";

// Finds the node for a statement by trial, without parsing SQL, and keeps values inside their home's regions.

/** How long a statement waits to fetch the control-plane state of a node that should have a table but doesn't. */
const LEARN_MS = 1_000;
/** Transient refusals, which the next table replica may not give. If all of them refuse, the caller gets the earliest in this list. */
const TRANSIENT_SLUGS = [
  "table-building",
  "table-waits",
  "too-many-queries",
  "too-many-streams",
  "catching-up",
  "no-queries",
];

export function isTransientRefusal(error: unknown): error is InputError {
  return error instanceof InputError && TRANSIENT_SLUGS.includes(error.slug);
}

/** May the values of a home pass through a node of this region? */
export function mayPass(home: Readonly<Home> | null, region: string | undefined): boolean {
  return home?.outside !== "refuse" || (region !== undefined && isInside(home, region));
}

export type Links = Pick<ClientLinks, "open">;

export interface OwnerSearchParts {
  readonly env: Pick<Env, "timers">;
  readonly self: string;
  readonly region: string;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
  readonly order: Pick<ReplicaSelector, "of" | "failed" | "answered">;
  readonly links: Links;
  readonly detours: Links;
}

/** Finds a node that can run one statement. A word in a statement may be a table, a column or a string, and only SQLite can tell which.
 *  So this node tries first, and each attempt that fails on a missing table reveals that table's name. */
export class OwnerSearch {
  readonly #options: OwnerSearchParts;
  readonly #reads: Reads;
  /** The tables that the statement is known to need. */
  readonly #needed = new Set<string>();
  /** Why each node could not run the statement; null if the node didn't respond. */
  readonly #refusals = new Map<string, InputError | null>();
  /** The nodes that were tried through a detour. */
  readonly #detoured = new Set<string>();

  constructor(parts: OwnerSearchParts, reads: Reads) {
    this.#options = parts;
    this.#reads = reads;
  }

  /** Rejects as `QueriesApi.run` does. */
  async run<T>(attempt: (node: string, links: Links) => Promise<T>): Promise<T> {
    const { self, order, links, detours } = this.#options;
    for (let node = self; ; node = this.#next()) {
      const isDetour = this.#detoured.has(node);
      try {
        const result = await attempt(node, isDetour ? detours : links);
        if (node !== self && !isDetour) order.answered(node);
        return result;
      } catch (error) {
        await this.#recordFailure(node, error);
      }
    }
  }

  /** Records a failed attempt. Rethrows the error if no other node would respond differently. */
  async #recordFailure(node: string, error: unknown): Promise<void> {
    const { env, plane, order, self } = this.#options;
    if (error instanceof LinkError) {
      order.failed(node, error.message);
      this.#refusals.set(node, null);
      return;
    }
    const table = error instanceof TableMissing ? plane.state?.tables.get(error.table) : undefined;
    const isNeeded = table !== undefined && sees(this.#reads, table);
    if (isNeeded) this.#needed.add(table.table);
    if (isTransientRefusal(error)) this.#refusals.set(node, error);
    else if (!isNeeded) throw error;
    else {
      // If the node should have the table, either it or this node has an outdated control-plane state.
      if (node !== self && this.#tableReplicas()?.includes(node)) await within(env, LEARN_MS, plane.learnFrom(node));
      const message = `${table.table} is being built (${node} has not begun yet): try again`;
      this.#refusals.set(node, new InputError("table-building", message));
    }
  }

  /** The needed tables that are in homes. */
  #homes(): { readonly table: string; readonly home: Readonly<Home> }[] {
    const { state } = this.#options.plane;
    return [...this.#needed].sort().flatMap((table) => {
      const bucket = state?.tables.get(table)?.declaration.bucket;
      const home = state && bucket !== undefined ? homeOf(state, bucket) : null;
      return home ? [{ table, home }] : [];
    });
  }

  /** The nodes that store all needed tables; null if every node does. Throws `lives-elsewhere` and `apart`. */
  #tableReplicas(): readonly string[] | null {
    const { state } = this.#options.plane;
    const homes = this.#homes();
    if (!state || homes.length === 0) return null;
    const restricted = homes.find(({ home }) => !mayPass(home, this.#options.region));
    if (restricted) throw livesElsewhere(restricted.table, restricted.home);
    const all = homes.map(({ table, home }) => ({ table, home, keepers: tableOwnersOf(state.members, home) }));
    const common = all.map(({ keepers: replicas }) => replicas).reduce((a, b) => a.filter((node) => b.includes(node)));
    if (common.length > 0 || all.some(({ keepers: replicas }) => replicas.length === 0)) return common;
    const where = all.map(
      ({ table, home, keepers: replicas }) => `${table} of home ${nameOfHome(home.home)} is at ${replicas.join(", ")}`,
    );
    throw new InputError(
      "apart",
      `no node keeps all tables of this statement: ${where.join("; ")}. Query them separately, or move their buckets into one home`,
    );
  }

  /** Throws if no node is left to try. */
  #next(): string {
    const { plane, order, self } = this.#options;
    const replicas = this.#tableReplicas() ?? [self];
    const [first] = this.#homes();
    const near = plane.state && first ? order.of(plane.state, shardAt(first.home, 0), { holds: [...replicas] }) : [];
    const node = [...replicas.filter((candidate) => candidate === self), ...near].find(
      (candidate) => !this.#refusals.has(candidate),
    );
    if (node !== undefined) return node;
    // A table replica decides what it may send by its caller's region, and on a detour it would mistake the proxy for the caller.
    const mayDetour = this.#homes().every(({ home }) => home.outside !== "refuse");
    const unreachable = replicas.find(
      (candidate) => candidate !== self && !this.#refusals.get(candidate) && !this.#detoured.has(candidate),
    );
    if (mayDetour && unreachable !== undefined) {
      this.#detoured.add(unreachable);
      return unreachable;
    }
    const refusals = replicas.flatMap((candidate) => this.#refusals.get(candidate) ?? []);
    const [best] = refusals.sort((a, b) => TRANSIENT_SLUGS.indexOf(a.slug) - TRANSIENT_SLUGS.indexOf(b.slug));
    if (best) throw best;
    const cause = replicas.length === 0 ? "its home has no active node" : `it is kept by ${replicas.join(", ")}`;
    throw new InputError("no-keeper", `no replica of table ${first?.table} is available: ${cause}. Try again`);
  }
}

function livesElsewhere(table: string, { home, regions }: Readonly<Home>): LivesElsewhere {
  const inside = regions.map(({ region }) => region).join(", ");
  return new LivesElsewhere(
    `table ${table} lives in home ${nameOfHome(home)}, and only nodes in ${inside} serve it: send the query to one of those nodes`,
    nameOfHome(home),
  );
}
