import { partitionOf, slotOf, type VersionVector } from "../../crdt/index.ts";
import { EVERYWHERE, type Shard } from "../cluster/placement/shard-map.ts";
import type { HeldShard } from "../cluster/placement/shards/held-shard.ts";
import { Policies } from "../core/conflicts/policy.ts";
import { homeOf } from "../core/metadata/homes.ts";
import type { ControlState } from "../core/metadata/state.ts";
import { sizesOf } from "../kernel/memory-sizes.ts";
import { ProblemError } from "../kernel/problem-error.ts";
import { EVERYBODY } from "../security/auth/principal.ts";
import type { RowKey } from "../storage/store.ts";
import type { Context } from "./context.ts";
import type { DatabaseDeps } from "./deps.ts";
import { PageReads } from "./page-reads.ts";
import { RequestMemory } from "./request-budget.ts";
import { judgeOf } from "./rules/judge.ts";
import { Deletions } from "./shard/deletions/deletions.ts";
import { type LoadDocuments, makeDocumentLoader } from "./shard/document-loader.ts";
import { Idempotency } from "./shard/idempotency.ts";
import { StreamMemory } from "./stream-memory.ts";
import { Tokens } from "./tokens/tokens.ts";
import type { View } from "./values/json.ts";
import { makeRecordViews, type ViewOf } from "./values/record-view.ts";

/** One replica at this node, with the services that operations need. An operation runs on one local shard and doesn't see any other. The
 *  data without a home is a local shard, too. */
export interface LocalShard extends DatabaseDeps {
  /** Which replica `replica` is. */
  readonly shard: Shard;
  readonly tokens: Tokens;
  readonly idempotency: Idempotency;
  readonly deletions: Deletions;
  readonly policies: Policies;
  /** The memory of the requests, listings and streams in progress. All shards of a node share it. */
  readonly requestMemory: RequestMemory;
  readonly pageReads: PageReads;
  readonly streamMemory: StreamMemory;
  /** The view of a row that was read. */
  readonly recordViewOf: ViewOf;
  /** The same without a cache, for a row that was just written or scanned. */
  readonly writtenViewOf: ViewOf;
  readonly loadDocuments: LoadDocuments;
  /** Lists keys in all shards of a bucket. It is the only view of other shards, and only access rules use it. */
  readonly namesUnder: (
    context: Context,
    range: { readonly bucket: string; readonly prefix: string },
    delimiter: string,
  ) => AsyncIterable<string>;
}

/** The shard of the data that every node holds. */
export function openEverywhere(deps: DatabaseDeps, namesUnder: LocalShard["namesUnder"]): LocalShard {
  const policies = new Policies(() => deps.plane.state);
  const requestMemory = new RequestMemory(deps.config, sizesOf(deps.env), deps.env.account);
  const idempotency = new Idempotency(deps.env.sha256, sizesOf(deps.env));
  const memory = {
    requestMemory,
    pageReads: new PageReads(deps.env),
    streamMemory: new StreamMemory(deps.env),
  };
  return open({ ...deps, ...memory, namesUnder }, EVERYWHERE, policies, idempotency);
}

/** Opens a shard of a home. It shares the node's policies and its idempotency cache. */
export function openHeld(
  everywhere: LocalShard,
  { shard, replica, documents, hub, bucketKeys }: HeldShard,
): LocalShard {
  const deps = { ...everywhere, replica, documents, hub, bucketKeys };
  return open(deps, shard, everywhere.policies, everywhere.idempotency.of(shard.number));
}

function open(
  deps: DatabaseDeps & Pick<LocalShard, "requestMemory" | "pageReads" | "streamMemory" | "namesUnder">,
  shard: Shard,
  policies: Policies,
  idempotency: Idempotency,
): LocalShard {
  const { sha256 } = deps.env;
  const { salt, id: clusterId } = deps.config.cluster;
  const tokens = new Tokens({
    sha256,
    salt,
    clusterId,
    endedRuns: deps.replica.owners.endedRuns,
    summaries: deps.replica.summaries,
    isUnique: (key) => deps.replica.owners.rules.isUnique(key),
    shard,
  });
  const views = makeRecordViews({ sha256, salt, tokens, shard }, policies, sizesOf(deps.env));
  // Rights are checked before an edit reaches its room, so only the schema remains to be checked.
  deps.documents.judgeOf = (key) => judgeOf({ plane: deps.plane, policies }, EVERYBODY, key);
  return {
    ...deps,
    shard,
    tokens,
    policies,
    idempotency,
    deletions: new Deletions({ ...deps, shard }),
    recordViewOf: views.read,
    writtenViewOf: views.written,
    loadDocuments: makeDocumentLoader(deps),
  };
}

/** False if this replica stores the bucket without serving it: the bucket is moving here, or has moved away. */
export function livesHere({ plane, shard }: Pick<LocalShard, "plane" | "shard">, bucket: string): boolean {
  return ((plane.state && homeOf(plane.state, bucket))?.home ?? EVERYWHERE.home) === shard.home;
}

/** The configuration as this node knows it. Throws 404 `no-cluster` if the node knows none yet. */
export function stateOf({ plane }: Pick<LocalShard, "plane">): ControlState {
  const { state } = plane;
  if (state === null)
    throw new ProblemError(
      "no-cluster",
      "this node has not received the cluster's configuration yet: try another node",
    );
  return state;
}

/** Calls `listener` when this node stops holding the shard, so that a stream over it can end. Returns the function that ends the watch. */
export function onRelease({ placement, shard }: LocalShard, listener: () => void): () => void {
  const held = shard.number === EVERYWHERE.number ? undefined : placement?.shards.find(shard.number);
  return held?.onEnd(listener) ?? (() => {});
}

export function partitionOfKey(shard: LocalShard, key: RowKey): number {
  return partitionOf(slotOf(shard.replica.hashOf(key)), shard.replica.layout);
}

export function vectorView(vector: VersionVector): View {
  return new Map(vector.entries());
}

/** True if clients route each request for this shard directly to a holder. */
export function isRouted({ plane, shard }: LocalShard): boolean {
  return plane.state?.homes.get(shard.home)?.publicHash === true;
}
