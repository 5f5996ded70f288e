import { expect, it } from "vitest";
import { adoptVector, EMPTY_ROW, type Entry, planWrite, VersionVector } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { SnapshotInstaller } from "../../src/replica/snapshot/install.ts";
import { withPipeline } from "./with-pipeline.ts";

it("half of an atomic batch that waits shows as soon as a copy of another partition brings the other half", async () => {
  await withPipeline(async (pipeline, failures, { repair, store, env }) => {
    const actor = makeActorId(parseNodeId("us"), 1_000, 7);
    const key = { bucket: "test", key: "half" };
    const { partition } = pipeline.place(key);
    const copied = (partition + 1) % 2 ** LAYOUT.partitionBits;
    const slot = { op: "assign", contentType: "text/plain", bytes: utf8("v") } as const;
    const stamp = { hlc: { ms: 1, counter: 0 }, author: "ann", suspect: false };
    const group = { first: 1, last: 1, elsewhere: [{ partition: copied, first: 1, last: 1 }] };
    const half: Entry = {
      actor,
      first: 1,
      ...key,
      ...planWrite(EMPTY_ROW, [{ path: [], slot }], "blind", actor),
      stamp,
      group,
    };
    await pipeline.receive([half]);
    const seen = (): number => pipeline.partition(partition).state.vector.seq(actor);
    expect(seen()).toBe(0);

    const vector = new VersionVector();
    vector.rise(actor, 1);
    adoptVector(pipeline.partition(copied).state, vector);
    const partitions = [...Array(2 ** LAYOUT.partitionBits).keys()].map((id) =>
      present(pipeline.partition(id), "it is one"),
    );
    const options = { pipeline, store, env, partitions, layout: LAYOUT } as unknown as ConstructorParameters<
      typeof SnapshotInstaller
    >[0];
    await new SnapshotInstaller(options, repair).resume(copied);
    expect(seen()).toBe(1);
    expect(failures).toEqual([]);
  });
});
