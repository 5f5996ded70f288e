import { expect, it } from "vitest";
import { ActorIndex, VersionVector } from "../../../crdt/index.ts";
import { VectorCodec } from "../../../src/cluster/placement/migration/vector-codec.ts";
import { CutoverWatermarks } from "../../../src/cluster/placement/migration/watermarks.ts";
import { EVERYWHERE } from "../../../src/cluster/placement/shard-map.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { present } from "../../../src/kernel/assert.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { pastRuns } from "../../sim/past-runs.ts";

// The vectors of a move stay exact when an entry of an early run arrives late.

const RUNS = pastRuns(["a", "b"], 100);
const EARLY = present(RUNS[3], "there are many");
const state = { featureLevel: 5, members: new Map(), moves: new Map() } as unknown as ControlState;

/** Two partitions. They differ between calls only in the seq of an early run in the second one. */
const vectorsWith = (seq: number): VersionVector[] =>
  [5, seq].map((early) => new VersionVector(RUNS.map((run) => [run, 5])).with(new Map([[EARLY, early]])));
const entriesOf = (vectors: readonly VersionVector[] | null) => vectors?.map((vector) => vector.entries());

function linkedCodecs() {
  const fetched: (readonly number[])[] = [];
  const codecOf = (self: string): VectorCodec =>
    new VectorCodec({
      self,
      replicas: { state, all: [] },
      fetch: (_, request) => {
        fetched.push(request.partitions);
        return sender.runs(request);
      },
    });
  const sender = codecOf("a");
  return { sender, receiver: codecOf("b"), fetched };
}

it("a receiver fetches the partitions whose earlier runs it doesn't know, once", async () => {
  const { sender, receiver, fetched } = linkedCodecs();
  for (const seq of [5, 6, 5, 6]) {
    const decoded = await receiver.decode(EVERYWHERE.number, sender.encode(EVERYWHERE, vectorsWith(seq)));
    expect(entriesOf(decoded)).toEqual(entriesOf(vectorsWith(seq)));
  }
  expect(fetched).toEqual([[0, 1], [1]]);
});

it("a move waits if the sender no longer has the vectors that it has sent", async () => {
  const { sender, receiver } = linkedCodecs();
  const sent = sender.encode(EVERYWHERE, vectorsWith(6));
  sender.forget();
  sender.encode(EVERYWHERE, vectorsWith(5));
  await expect(receiver.decode(EVERYWHERE.number, sent)).rejects.toThrow(Unavailable);
});

it.each([4, 5])(
  "a watermark of feature level %i survives a late entry, a restart and a later table",
  async (featureLevel) => {
    const remembered = new Map<string, string>();
    const remember = async (name: string, value: string): Promise<boolean> => Boolean(remembered.set(name, value));
    const startWith = (seq: number): CutoverWatermarks =>
      new CutoverWatermarks({ remembered, remember }, { actors: new ActorIndex(), vectors: () => vectorsWith(seq) });
    await startWith(7).keep({ ...state, featureLevel }, 1, vectorsWith(0));
    await startWith(8).prepare(state);
    expect(entriesOf(startWith(9).of(1))).toEqual(entriesOf(vectorsWith(0)));
  },
);
