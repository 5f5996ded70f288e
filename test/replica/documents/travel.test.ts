import { describe, expect, it } from "vitest";
import * as Y from "yjs";
import { dotKey, foldChain, type Part } from "../../../crdt/index.ts";
import type { Replica } from "../../../src/replica/replica.ts";
import { damageRow } from "../../../src/storage/memory/store.ts";
import { ReplicaCluster } from "../cluster.ts";

const KEY = { bucket: "test", key: "page" };

async function textAt(replica: Replica): Promise<string> {
  const doc = new Y.Doc();
  for (const { update } of (await replica.documents.read(KEY)).parts) Y.applyUpdate(doc, update);
  expect(doc.store.pendingStructs).toBeNull();
  return doc.getText("t").toString();
}

/** Writes through the replica alone, as a room does. */
async function type(replica: Replica, doc: Y.Doc, text: string): Promise<void> {
  const before = Y.encodeStateVector(doc);
  doc.getText("t").insert(0, text);
  const update = Y.encodeStateAsUpdate(doc, before);
  const ops = [{ path: [], slot: { op: "edit" as const, engine: "yjs" as const, update } }];
  await replica.write({ ...KEY, ops, seen: "blind", author: "ann" });
}

describe("a document", () => {
  it("comes whole to a node that was away for longer than the log", async () => {
    const cluster = new ReplicaCluster(11, ["eu", "us", "ap"], { historyMs: 2_000 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const doc = new Y.Doc();
      await type(cluster.at("eu"), doc, "before ");
      await cluster.converged();
      cluster.members.get("ap")?.node.crash();
      for (let i = 0; i < 5; i++) await type(cluster.at("eu"), doc, `${i}`);
      await cluster.kernel.sleep(20_000);
      expect((await cluster.at("eu").cutLog()) >= 0).toBe(true);
      await cluster.start("ap");
      await cluster.converged();
      expect(await textAt(cluster.at("ap"))).toBe("43210before ");
    });
    expect(cluster.failures).toEqual([]);
  });

  it("heals from a peer when a part of it is damaged on the disk", async () => {
    const cluster = new ReplicaCluster(12, ["eu", "us"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const doc = new Y.Doc();
      for (const text of ["a", "b", "c"]) await type(cluster.at("eu"), doc, text);
      await cluster.converged();
      const parts = [...(await cluster.at("us").documents.all(KEY)).values()];
      const damage = async (part: Part | undefined): Promise<void> => {
        const disk = cluster.members.get("us")?.node.disk;
        const image = disk?.snapshot("/data");
        cluster.members.get("us")?.node.crash();
        const name = `test/4/page/${part && dotKey(part.dot)}`;
        if (image) disk?.restore("/data", damageRow(image, "$documents", name, "flip"));
        await cluster.start("us");
        expect((await cluster.at("us").documents.all(KEY)).size).toBe(2);
      };
      await damage(parts[0]);
      expect(await textAt(cluster.at("us"))).toBe("cba");

      const folded = foldChain(parts, Y.mergeUpdates(parts.map(({ update }) => update)));
      await cluster.at("eu").documents.replace(KEY, [folded], parts.slice(0, -1));
      await damage(parts[1]);
      expect(await textAt(cluster.at("us")), "its peer has it in a larger one").toBe("cba");
      const us = cluster.at("us");
      us.repair();
      await cluster.until(() => us.repairProgress()?.state === "done", "all leaves looked at");
      expect(us.repairProgress(), "nothing garbled is left").toMatchObject({ damagedLeaves: 0 });
    });
    expect(cluster.failures).toEqual([]);
  });

  it("that lacks a part takes it from a peer, and puts no other record in doubt while there is none", async () => {
    const cluster = new ReplicaCluster(13, ["eu", "us"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const doc = new Y.Doc();
      for (const text of ["a", "b", "c"]) await type(cluster.at("eu"), doc, text);
      await cluster.converged();
      const us = cluster.at("us");
      const [part] = (await us.documents.all(KEY)).values();
      cluster.kernel.cut("eu", "us");
      await us.documents.replace(KEY, [], part ? [part] : []);
      await expect(us.documents.read(KEY)).rejects.toMatchObject({ slug: "damaged" });
      expect(us.status().partitions.filter(({ damagedLeaves }) => damagedLeaves > 0)).toEqual([]);
      cluster.kernel.heal();
      await cluster.until(() => us.status().peers.every(({ link }) => link === "up"), "the link");
      expect(await textAt(us)).toBe("cba");
    });
    expect(cluster.failures).toEqual([]);
  });
});
