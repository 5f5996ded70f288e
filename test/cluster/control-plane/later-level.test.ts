import { expect, it } from "vitest";
import { decodeControl, encodeControl } from "../../../src/core/metadata/codec.ts";
import { decodeStateTransfer, encodeStateTransfer } from "../../../src/core/metadata/state-transfer.ts";
import { present } from "../../../src/kernel/assert.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { MemoryRaftStore, type RaftImage } from "../../../src/storage/memory/raft-store.ts";
import { inCluster, planeOf, voters } from "./clusters.ts";

/** The log as the next version leaves it after `upgrade finalize` and a snapshot. */
async function ofLaterLevel(image: RaftImage): Promise<RaftImage> {
  const store = new MemoryRaftStore(image);
  const load = await store.load();
  if (load.kind !== "whole") throw new Error(`the log is ${load.kind}`);
  const { identity, saved } = load;
  const snapshot = present(saved.snapshot, "one was taken");
  const { state, recent } = decodeControl(decodeStateTransfer(snapshot.data).state);
  const later = { ...present(state, "it was founded"), featureLevel: LEVEL_KNOWN + 1 };
  const data = encodeStateTransfer(encodeControl({ state: later, recent }), []);
  await store.replace(identity, { ...saved, snapshot: { ...snapshot, data } });
  return store.image;
}

it("a node that can't read what a later version agreed on serves its data, and says why it takes no part", () =>
  inCluster(3, async (cluster) => {
    await cluster.startAll();
    await voters(cluster, 3);
    await planeOf(cluster, "us").snapshot();
    await cluster.stop("us");
    const { data, raft } = cluster.wholeImage("us");
    cluster.restoreWhole("us", { data, raft: await ofLaterLevel(raft) });
    cluster.start("us");
    await cluster.until(() => !cluster.isAlive("us") || cluster.member("us").running !== null, 20_000, "it started");
    expect(cluster.member("us").failure).toBeNull();
    expect((await cluster.request("us", { method: "PUT", path: "/v1/kv/b/k", body: "v" })).status).toBe(204);
    const says = `feature level ${LEVEL_KNOWN + 1}, but this version supports only up to ${LEVEL_KNOWN}: upgrade this node`;
    const reason = expect.stringContaining(says);
    expect(planeOf(cluster, "us").status()).toMatchObject({ state: "failed", reason });
    await cluster.kernel.sleep(10_000);
    expect(cluster.isAlive("us")).toBe(true);
  }));
