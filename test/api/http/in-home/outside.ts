import type { HttpDeps } from "../../../../src/api/http/deps.ts";
import type { Placement } from "../../../../src/cluster/placement/placement.ts";
import type { ChannelHandler } from "../../../../src/cluster/placement/rpc/client-links.ts";
import { ShardRpc, type ShardRpcOptions } from "../../../../src/cluster/placement/rpc/shard-rpc.ts";
import { shardAt, shardOfKey } from "../../../../src/cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../../src/cluster/placement/shards/held-shard.ts";
import { ShardLoad } from "../../../../src/cluster/placement/shards/shard-load.ts";
import type { Home } from "../../../../src/core/metadata/homes.ts";
import type { ControlState } from "../../../../src/core/metadata/state.ts";
import { InputError, present } from "../../../../src/kernel/assert.ts";
import type { ReplicaApi } from "../../../../src/replica/api.ts";
import { Documents } from "../../../../src/replica/documents/documents.ts";
import { Hub } from "../../../../src/replica/documents/hub.ts";
import { type Channel, ChannelRefused, Channels, type Message } from "../../../../src/runtime/transport/channels.ts";
import { decodeBody, encodeBody } from "../../../../src/runtime/transport/frames.ts";
import { type Link, LinkError } from "../../../../src/runtime/transport/link.ts";
import type { RowKey } from "../../../../src/storage/store.ts";
import type { MemoryPlane } from "../memory-plane.ts";
import { openApp, type TestApp } from "../open-app.ts";

// With HTTP_SHARDS=4, all buckets of a test's node live in a home of four shards, and the test calls an API that holds none of them. A
// second API holds them all. Routing, sending on, channels and merging are the product's; the link between the two is in memory, so the
// test still decides when time passes and when nodes exchange their writes. Both APIs have the name of the test's node.

/** The shards of the nodes that are made from now on; 0: no home. each-file.setup.ts sets it. */
export const inHome = { shards: 0 };

const HOME = { home: "all", first: 1 };

export interface Outside {
  readonly app: TestApp;
  /** The API that holds all shards. */
  readonly holder: TestApp;
  /** Opens each document in its shard. */
  readonly documents: Documents;
}

/** @param replicas one for each shard */
export function outsideOf(deps: HttpDeps, plane: MemoryPlane, replicas: readonly ReplicaApi[]): Outside {
  plane.seenAs = withHome(deps, replicas.length);
  deps.replica.subscribe(({ kind }) => {
    if (kind === "committed") throw new Error("a write has stayed at the node outside the home");
  });
  const held = replicas.map((replica, index) => heldShard(deps, replica, index));
  const links = new MemoryLinks();
  const holder = openApp({ ...deps, placement: placementOf(deps, held, links.answering) });
  const placement = placementOf(deps, [], links.asking);
  const use: Documents["use"] = (key, ...rest) =>
    present(held[placement.shardOf(key).index], "each shard is held").documents.use(key, ...rest);
  return { app: openApp({ ...deps, placement }), holder, documents: { use } as Documents };
}

/** Adds the home without a command, so that versions of the state stay as tests expect them. */
function withHome({ config }: HttpDeps, shards: number): (state: ControlState) => ControlState {
  const home: Home = {
    ...HOME,
    version: 1,
    shards,
    outside: "send-on",
    together: null,
    buckets: [..."abcdefghijklmnopqrstuvwxyz0123456789._-"],
    regions: [...new Set(config.cluster.owners.map(({ region }) => region))].map((region) => ({ region, copies: 1 })),
    holders: Array.from({ length: shards }, () => ({ holds: config.cluster.owners.map(({ id }) => id) })),
  };
  const added = { homes: new Map([[home.home, home]]), sharding: { made: shards, version: 1, mapVersion: 1 } };
  const made = new WeakMap<ControlState, ControlState>();
  return (state) => {
    const seen = made.get(state) ?? { ...state, ...added };
    made.set(state, seen);
    return seen;
  };
}

function heldShard({ config, env, bucketKeys }: HttpDeps, replica: ReplicaApi, index: number): HeldShard {
  const documents = new Documents({ replica, timers: env.timers, account: env.account, limits: config.limits });
  const held = {
    shard: shardAt(HOME, index),
    replica,
    documents,
    bucketKeys,
    load: new ShardLoad(),
    busy: 0,
    hub: new Hub({ documents, replica, clock: env.clock }),
    role: "holds",
    isServing: true,
    feeds: new Set(),
    closers: [],
    get isWhole() {
      return replica.readiness.check().ready;
    },
    get isFit() {
      return replica.readiness.check().ready;
    },
    get isReady() {
      return replica.readiness.check().ready;
    },
    onEnd: () => () => {},
  };
  return held as unknown as HeldShard;
}

/** As much of a placement as calls about data use. */
function placementOf({ config, env, plane }: HttpDeps, all: readonly HeldShard[], links: object): Placement {
  const find = (number: number): HeldShard | undefined => all[number - HOME.first];
  const onOpen = (listener: (held: HeldShard) => void): void => all.forEach(listener);
  const shards = { all, find, onOpen, writes: 0, waits: new Map(), notReady: () => [], onConflict: () => () => {} };
  const order = { of: () => [config.node.id], failed: () => {}, answered: () => {}, isDegraded: () => false };
  const detours = { open: () => Promise.reject(new ChannelRefused("unreachable")) };
  const told = { isReady: true, bytes: 0, records: 0, conflicts: 0, reads: 0, writes: 0, digest: "" };
  const report = { freeBytes: null, totalBytes: null, shards: { get: () => told } };
  const reports = { of: () => report, freshOf: () => report, everyMs: 5_000 };
  const buckets = { quotas: { bytesOf: async () => new Map() } };
  const self = all.length > 0 ? config.node.id : "outside";
  const shardRpc = new ShardRpc({ env, self, plane, shards, links, detours, order } as unknown as ShardRpcOptions);
  const hashing = { sha256: env.sha256, salt: config.cluster.salt };
  const shardOf = (key: RowKey) => shardOfKey(present(plane.state, "it was founded"), hashing, key);
  return { shards, order, reports, buckets, links, detours, shardRpc, shardOf } as unknown as Placement;
}

/** The links for clients of both sides. Each note is encoded, and arrives in a later microtask. */
class MemoryLinks {
  readonly #handlers = new Map<string, ChannelHandler>();
  readonly #out: Channels = new Channels(
    linkTo(() => this.#in),
    null,
  );
  readonly #in: Channels = new Channels(
    linkTo(() => this.#out),
    (kind, channel) => void this.#take(kind, channel),
  );

  readonly answering = { serve: (kind: string, handler: ChannelHandler) => void this.#handlers.set(kind, handler) };
  readonly asking = {
    serve: () => {},
    open: async (_: string, kind: string, first: Message): Promise<Channel> => {
      const channel = this.#out.open(kind);
      channel.send(first);
      return channel;
    },
  };

  /** An error that would stop a real node is an unhandled rejection, which fails the run. */
  async #take(kind: string, channel: Channel): Promise<void> {
    try {
      await present(this.#handlers.get(kind), `the holder serves ${kind}`)(channel, await channel.next(), "outside");
    } catch (error) {
      channel.close(String(error));
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
    }
  }
}

function linkTo(other: () => Channels): Link {
  const send = (_: number, body: unknown): void => {
    const bytes = new Uint8Array(encodeBody(body));
    void Promise.resolve().then(() => other().note(decodeBody(bytes)));
  };
  return { isClosed: false, send } as unknown as Link;
}
