import type { Placement } from "../../../cluster/placement/placement.ts";
import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import { type ControlState, nodeIn, sorted } from "../../../core/metadata/state.ts";
import type { AgreedTable } from "../../../core/metadata/tables.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { RuleRanges } from "../../../kernel/key-ranges.ts";
import { withTimeout } from "../../../runtime/async/timeout.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { encodeSeen } from "../../tokens/vector-codec.ts";
import type { LiveQuery, QueriesApi, Query, QueryResult, Reads, TableStatus } from "../api.ts";
import type { KeptTable } from "../backend.ts";
import { LiveQueryLimits } from "../live-query-limits.ts";
import { Queries, type QueriesParts } from "../queries.ts";
import type { TableHomes } from "../tables.ts";
import { Feeds } from "./feeds.ts";
import { HomeTable } from "./home-table.ts";
import { type Followed, LiveFailover } from "./live-failover.ts";
import { type Links, mayPass, OwnerSearch, type OwnerSearchParts } from "./owner-search.ts";
import { followAt, keysSent, type NamedState, runAt, type SentStatement, serveStatements, statesAt } from "./rpc.ts";
import { statusesIn } from "./statuses.ts";
import { mayHaveMoved, tableOwnersOf } from "./table-owners.ts";

// Routes a SQL statement to a node that has all its tables.

/** How long a listing of tables waits for a table replica to respond. */
const STATES_MS = 2_000;

export interface ClusterQueriesParts extends Omit<QueriesParts, "homes"> {
  readonly replica: QueriesParts["replica"] & { readonly node: string; readonly region: string };
  readonly plane: QueriesParts["plane"] & OwnerSearchParts["plane"];
  readonly placement: Placement;
  readonly env: Env;
  readonly config: Pick<Config, "cluster">;
}

/** SQL over all tables of the cluster. This node stores the tables without a home, and the tables of the homes for which it is a table
 *  replica. It forwards statements about other tables. */
export class ClusterQueries implements QueriesApi {
  readonly #options: ClusterQueriesParts;
  readonly #search: OwnerSearchParts;
  readonly #local: Queries;
  readonly #liveLimits: LiveQueryLimits;

  constructor(parts: ClusterQueriesParts) {
    const { env, plane, replica, placement } = parts;
    this.#options = parts;
    this.#liveLimits = new LiveQueryLimits(env.account);
    const { order, links, detours } = placement;
    this.#search = { env, plane, self: replica.node, region: replica.region, order, links, detours };
    this.#local = new Queries({ ...parts, homes: tableHomes(parts) });
    serveStatements(placement.links, this.#local, (bucket, node) =>
      this.#mayPass(bucket, nodeIn(this.#state, node)?.region),
    );
  }

  get #state(): ControlState | null {
    return this.#search.plane.state;
  }

  tables(): readonly AgreedTable[] {
    return this.#state ? sorted(this.#state.tables) : [];
  }

  async statuses(reads: Reads): Promise<readonly TableStatus[]> {
    const { self } = this.#search;
    return this.#state ? statusesIn(this.#state, { self, reads }, (node) => this.#statesAt(node)) : [];
  }

  run(query: Query): Promise<QueryResult> {
    if (!this.#state?.sharding) return this.#local.run(query);
    return new OwnerSearch(this.#search, query.reads).run((node, links) =>
      node === this.#search.self ? this.#local.run(query) : runAt(links, node, this.#toSend(query)),
    );
  }

  async subscribe(query: Query): Promise<LiveQuery> {
    const onEnd = this.#liveLimits.take(query, this.tables());
    const find = (): Promise<Followed> =>
      new OwnerSearch(this.#search, query.reads).run((node, links) => this.#followAt(links, node, query));
    const live = new LiveFailover({ env: this.#options.env, find, onEnd });
    await live.begin();
    return live;
  }

  stop(): Promise<void> {
    return this.#local.stop();
  }

  async #followAt(links: Links, node: string, query: Query): Promise<Followed> {
    if (node === this.#search.self)
      return { live: await this.#local.subscribe(query), isHere: true, isAllowed: () => true };
    const statement = this.#toSend(query);
    const live = await followAt(links, node, statement);
    const isAsSent = (bucket: string): boolean =>
      JSON.stringify(this.#keysToGet(query, bucket)) === JSON.stringify(keysSent(statement, bucket));
    const named = [...statement.buckets, ...statement.parts.map(({ bucket }) => bucket)];
    return { live, isHere: false, isAllowed: () => named.every(isAsSent) };
  }

  #toSend(query: Query): SentStatement {
    const buckets = new Set(this.tables().map(({ declaration }) => declaration.bucket));
    const all = [...buckets].map((bucket) => ({ bucket, ranges: this.#keysToGet(query, bucket) }));
    return {
      sql: query.sql,
      params: query.params,
      ...(query.bound && { bound: query.bound }),
      ...(query.session && { session: { ...query.session, seen: encodeSeen(query.session.seen) } }),
      buckets: all.flatMap(({ bucket, ranges }) => (ranges === null ? [bucket] : [])),
      parts: all.flatMap(({ bucket, ranges }) => (ranges?.length ? [{ bucket, ranges }] : [])),
    };
  }

  /** A table replica of two homes must not join a table whose values may pass through this node with a table whose values may not. */
  #keysToGet({ reads }: Query, bucket: string): RuleRanges {
    return this.#mayPass(bucket, this.#search.region) ? reads(bucket) : [];
  }

  #mayPass(bucket: string, region: string | undefined): boolean {
    return this.#state !== null && mayPass(homeOf(this.#state, bucket), region);
  }

  async #statesAt(node: string): Promise<readonly NamedState[] | null> {
    if (node === this.#search.self) return this.#local.tables();
    const response = statesAt(this.#options.placement.links, node).catch((error: unknown) => {
      if (error instanceof LinkError || error instanceof InputError) return null;
      throw error;
    });
    return withTimeout(this.#options.env.timers, STATES_MS, response, () => null);
  }
}

function tableHomes(parts: ClusterQueriesParts): TableHomes {
  const { env, policies, files, config, placement } = parts;
  const hashing = { sha256: env.sha256, salt: config.cluster.salt };
  const { node: self, region } = parts.replica;
  const plane: Pick<QueriesParts["plane"], "onChange"> & OwnerSearchParts["plane"] = parts.plane;
  const hasLeft = (table: KeptTable): boolean => mayHaveMoved(plane.state, table);
  const feeds = new Feeds({ env, policies, plane, placement, mayHaveMoved: hasLeft });
  return {
    mayHaveMoved: hasLeft,
    place(table) {
      const { state } = plane;
      const home = state && homeOf(state, table.declaration.bucket);
      if (!home) return table;
      // The node checks its own region too, as it does before it opens a shard.
      const isTableReplica = isInside(home, region) && tableOwnersOf(state.members, home).includes(self);
      return isTableReplica ? { ...table, firstShard: home.first } : null;
    },
    begin(table, onChange) {
      const home = [...(plane.state?.homes.values() ?? [])].find(({ first }) => first === table.firstShard);
      const { shards } = placement;
      return new HomeTable({ env, self, plane, shards, feeds, hashing, files, onChange }, table, home);
    },
  };
}
