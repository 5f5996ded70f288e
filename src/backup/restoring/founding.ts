import type { VersionVector } from "../../../crdt/index.ts";
import type { Config } from "../../config/types.ts";
import { goesOnAlone } from "../../consensus/core/core.ts";
import { decodeControl, encodeCommand, encodeControl, encodeState } from "../../control/codec.ts";
import { ControlMachine } from "../../control/machine.ts";
import { decodeTold, encodeTold } from "../../control/past.ts";
import { MAX } from "../../control/schemas.ts";
import type { ControlState } from "../../control/state.ts";
import { present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { nodeOfActor, startOfActor } from "../../kernel/ids.ts";
import type { Wish } from "../../plane/api.ts";
import { commandOf } from "../../plane/command-of.ts";
import { foundingOf } from "../../plane/founding.ts";
import { keptEntry } from "../../plane/keeper.ts";
import { sumOfRuns } from "../../replication/terms/runs-sum.ts";
import { commitOf } from "../../storage/store.ts";
import type { World } from "../../world/world.ts";

const INSTANCE_BYTES = 16;

export interface FoundingOptions {
  readonly config: Config;
  readonly world: World;
  readonly partitionBits: number;
  readonly wishes: readonly Wish[];
  /** One vector for each partition of the restored data. */
  readonly vectors: readonly VersionVector[];
  /** Adds what no command can say to the first state. */
  readonly amend: (state: ControlState) => ControlState;
}

/** Founds a cluster with one node in a data directory, as that node would at its first start, and lets it agree on these wishes. Returns
 *  the reasons of those that were refused. */
export async function foundWith({
  config,
  world,
  partitionBits,
  wishes,
  vectors,
  amend,
}: FoundingOptions): Promise<readonly string[]> {
  const { cluster, node } = config;
  const instance = toHex(world.secretBytes(INSTANCE_BYTES));
  const atMs = Math.max(0, Math.floor(world.clock.wallMs()));
  const founder = { id: node.id, region: node.region, zone: node.zone, peer: null };
  const machine = new ControlMachine(world.sha256);
  machine.restore(foundingOf({ cluster, self: node.id }, [founder], { instance, partitionBits, atMs }, world.sha256));
  const refused: string[] = [];
  let index = 1;
  for (const wish of wishes) {
    index += 1;
    const bytes = encodeCommand(commandOf(wish, machine.state?.version ?? 0, world));
    const result = machine.apply({ index, bytes });
    if (!result.ok) refused.push(`${wish.kind}: ${result.message}`);
  }
  const control = decodeControl(decodeTold(machine.snapshot()).state);
  const state = amend(withEndedRuns(present(control.state, "it was founded"), vectors, index));
  const snapshot = encodeTold(encodeControl({ ...control, state }), []);
  const raft = await world.disk.openRaftStore(node.dataDir);
  try {
    const last = { index: index - 1, term: 0 };
    await raft.replace({ cluster: cluster.id, node: node.id, instance }, goesOnAlone(node.id, last, snapshot));
  } finally {
    await raft.close();
  }
  const store = await world.disk.openStore(node.dataDir);
  try {
    await store.load();
    await store.commit(commitOf({ settings: [keptEntry(encodeTold(encodeState(state), []))] }));
  } finally {
    await store.close();
  }
  return refused;
}

/** All runs from before the restore are over, and their only owner has all their entries. Otherwise the tokens of readers would name each
 *  run that the earlier cluster ever had. */
function withEndedRuns(state: ControlState, vectors: readonly VersionVector[], version: number): ControlState {
  const latest = new Map<string, number>();
  for (const vector of vectors)
    for (const [actor] of vector.entries()) {
      const node = nodeOfActor(actor);
      latest.set(node, Math.max(latest.get(node) ?? 0, startOfActor(actor)));
    }
  const newest = [...latest].sort(([, a], [, b]) => b - a).slice(0, MAX.endedRuns);
  const lines = newest.map(([node, startMs]) => {
    const beforeMs = startMs + 1;
    return { node, beforeMs, ...sumOfRuns(vectors, node, beforeMs), edition: version };
  });
  return { ...state, version, endedRuns: new Map(lines.map((line) => [line.node, line])) };
}
