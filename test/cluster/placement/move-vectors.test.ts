import { expect, it } from "vitest";
import { ActorIndex, encodeDifference, VersionVector } from "../../../crdt/index.ts";
import { VectorCodec } from "../../../src/cluster/placement/migration/vector-codec.ts";
import { CutoverWatermarks } from "../../../src/cluster/placement/migration/watermarks.ts";
import { EVERYWHERE } from "../../../src/cluster/placement/shard-map.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toBase64 } from "../../../src/kernel/bytes.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { pastRuns } from "../../sim/past-runs.ts";

// The vectors of a move stay exact when an entry of an early run arrives late.

const RUNS = pastRuns(["a", "b"], 100);
const EARLY = present(RUNS[3], "there are many");
const state = { members: new Map(), moves: new Map() } as unknown as ControlState;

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

/** Starts the watermarks of a replica that has saved these notes. */
function startWith(remembered: Map<string, string>, seq: number): CutoverWatermarks {
  const remember = async (name: string, value: string): Promise<boolean> => Boolean(remembered.set(name, value));
  return new CutoverWatermarks({ remembered, remember }, { actors: new ActorIndex(), vectors: () => vectorsWith(seq) });
}

it("a watermark survives a late entry and a restart", async () => {
  const remembered = new Map<string, string>();
  await startWith(remembered, 7).keep(state, 1, vectorsWith(0));
  await startWith(remembered, 8).prepare();
  expect(entriesOf(startWith(remembered, 9).of(1))).toEqual(entriesOf(vectorsWith(0)));
});

it("a watermark that was saved without a table, as below feature level 5, survives a later table", async () => {
  const whole = vectorsWith(0).map((vector) => toBase64(encodeDifference(vector, new VersionVector())));
  const remembered = new Map([["moves.stopped", JSON.stringify([[1, whole]])]]);
  await startWith(remembered, 8).prepare();
  expect(entriesOf(startWith(remembered, 9).of(1))).toEqual(entriesOf(vectorsWith(0)));
});
