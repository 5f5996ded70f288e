import { Policies } from "../../src/core/conflicts/policy.ts";
import { present } from "../../src/kernel/assert.ts";
import { AMPLE_MEMORY_BYTES, memorySizes } from "../../src/kernel/memory-sizes.ts";
import type { Peers } from "../../src/replica/peers/peers.ts";
import type { RowReader } from "../../src/replica/read/reader.ts";
import type { MerkleRepair } from "../../src/replica/repair/merkle-repair.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { DeltaRowStore } from "../../src/replica/rows/delta-rows.ts";
import { loadPartitions } from "../../src/replica/rows/partitions.ts";
import type { CatchUp } from "../../src/replica/snapshot/catch-up.ts";
import { ReplicaSet } from "../../src/replica/types/replica-set.ts";
import { makeParts } from "../../src/replica/wiring.ts";
import type { Pipeline } from "../../src/replica/write/pipeline.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import type { Store } from "../../src/storage/store.ts";
import type { SimDisk } from "../sim/disk.ts";
import { SimKernel } from "../sim/env.ts";
import { configOf } from "./cluster.ts";

interface Around {
  readonly reader: RowReader;
  readonly repair: MerkleRepair;
  readonly catchUp: CatchUp;
  readonly peers: Peers;
  readonly store: Store;
  readonly owners: ReplicaSet;
  readonly env: Env;
  readonly disk: SimDisk;
  /** What the disk holds. */
  readonly image: () => StoreImage;
}

/** Runs with a node's pipeline on a simulated Env, without the rest of the node. Its disk begins with `image`. */
export async function withPipeline(
  run: (pipeline: Pipeline, failures: string[], around: Around) => Promise<void>,
  image?: StoreImage,
  heapBytes?: number,
  prepare?: (env: Env) => void,
): Promise<void> {
  const kernel = new SimKernel({ seed: 1 });
  await kernel.run(async () => {
    const { env, disk } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
    if (heapBytes) Object.assign(env, { memory: { sizes: memorySizes(AMPLE_MEMORY_BYTES, heapBytes) } });
    prepare?.(env);
    if (image) disk.restore("/data", image);
    const config = configOf("eu", new Map([["eu", "10.1.0.1"]]));
    const owners = new ReplicaSet(config.node.id, config.cluster.owners);
    const store = new DeltaRowStore(await env.disk.openStore("/data"));
    const saved = await store.load();
    const partitions = await loadPartitions(store, saved, LAYOUT);
    const failures: string[] = [];
    const nothing = (): void => {};
    const options = {
      config,
      owners,
      policies: new Policies(() => null),
      env,
      store,
      gossipedAddress: () => null,
      gossipedLoss: () => null,
      attribute: nothing,
      onFailure: (reason: string) => failures.push(reason),
    };
    const events = {
      onCommit: nothing,
      onFailure: (reason: string) => failures.push(reason),
      onBadRow: nothing,
      onDamage: nothing,
      onLink: nothing,
      startRepair: nothing,
      onHint: nothing,
      onOver: nothing,
    };
    const { pipeline, reader, repair, catchUp, peers } = makeParts(options, LAYOUT, partitions, saved, events);
    const imageNow = (): StoreImage => present(disk.snapshot("/data"), "an open store has an image");
    await run(pipeline, failures, { reader, repair, catchUp, peers, store, owners, env, disk, image: imageNow });
  });
}
