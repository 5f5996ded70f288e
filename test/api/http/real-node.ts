import { Policies } from "../../../src/core/conflicts/policy.ts";
import { Documents } from "../../../src/replica/documents/documents.ts";
import { Replica } from "../../../src/replica/replica.ts";
import { ReplicaSet } from "../../../src/replica/types/replica-set.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import { openMemoryStore } from "../../../src/storage/memory/store.ts";
import type { Store } from "../../../src/storage/store.ts";
import { clientOf, type Node, nodeWithoutHome } from "./harness.ts";
import { asOne } from "./in-home/as-one.ts";
import { inHome, outsideOf } from "./in-home/outside.ts";
import { openApp } from "./open-app.ts";

/** Its other owner is nowhere: after so long a replica knows, and answers by itself. */
export const ALONE_MS = 5_000;

export interface RealNode extends Pick<Node, "app" | "call" | "json" | "advance" | "plane"> {
  readonly replica: Replica;
  readonly store: Store;
  /** What the replica goes by when it writes. It has none until a test gives it the agreed ones. */
  readonly policies: Policies;
  /** The harness around the replica: its clock, and the servers of other systems. */
  readonly around: Node;
}

/** The API before the real replica: no peers, a store in memory. */
export async function realNode(
  limits: Partial<Config["limits"]> = {},
  home = { shards: inHome.shards, holds: false },
): Promise<RealNode> {
  const node = nodeWithoutHome(0, { limits });
  const nowhere = (): Promise<never> => Promise.reject(new Error("this test has no network"));
  const nothing = (): never => {
    throw new Error("this test encrypts nothing");
  };
  const env: Env = {
    ...node.env,
    cryptography: { hasher: nothing, sha256: nothing, verify: nothing, verifyJws: nothing },
    timers: { after: node.env.timers.after, soon: (call) => void Promise.resolve().then(call) },
    network: {
      bindDatagrams: nowhere,
      listen: nowhere,
      connect: nowhere,
      serveHttp: nowhere,
      resolve: nowhere,
      resolveServices: nowhere,
      httpGet: nowhere,
    },
    disk: {
      openStore: nowhere,
      listStores: nowhere,
      removeStore: nowhere,
      openBlobs: nothing,
      openRaftStore: nowhere,
      readText: nowhere,
    },
    aead: { seal: nothing, open: nothing },
    secretBytes: nothing,
  };
  const policies = new Policies(() => null);
  const open = (store: Store): Promise<Replica> =>
    Replica.open({
      config: node.config,
      owners: new ReplicaSet(node.config.node.id, node.config.cluster.owners),
      policies,
      env,
      store,
      gossipedAddress: () => null,
      gossipedLoss: () => null,
      attribute: () => {},
      onFailure: (reason) => {
        throw new Error(reason);
      },
    });
  const store = openMemoryStore();
  const replica = await open(store);
  const shards = await Promise.all(Array.from({ length: home.shards }, () => open(openMemoryStore())));
  node.advance(ALONE_MS);
  const documents = new Documents({ replica, timers: env.timers, account: env.account, limits: node.config.limits });
  const deps = { ...node.deps, replica, documents, env };
  const app = home.shards > 0 ? outsideOf(deps, node.plane, shards)[home.holds ? "holder" : "app"] : openApp(deps);
  const { advance, plane } = node;
  return {
    app,
    ...clientOf(app),
    advance,
    plane,
    around: node,
    policies,
    store,
    replica: home.shards > 0 ? asOne(shards, replica) : replica,
  };
}
