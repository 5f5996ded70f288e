import { describe, expect, it, vi } from "vitest";
import * as Y from "yjs";
import { DocumentCompaction } from "../../../src/replica/documents/compaction.ts";
import { Documents } from "../../../src/replica/documents/documents.ts";
import { engineOf } from "../../../src/replica/documents/engines.ts";
// Loaded before virtual time begins: nodes load it when they first need it.
import "../../../src/replica/documents/yjs.ts";
import { Pipeline } from "../../../src/replica/write/pipeline.ts";
import { del, MIB, ReplicaCluster } from "../cluster.ts";

const KEY = { bucket: "test", key: "log" };
const DAY_MS = 24 * 3_600_000;

describe("parts of documents", () => {
  it("become few also while somebody goes on typing, so that no two nodes ever have the same", async () => {
    const cluster = new ReplicaCluster(7, ["eu", "us"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const { node, replica } = cluster.members.get("eu") as NonNullable<ReturnType<typeof cluster.members.get>>;
      const limits = { documentBytes: 8 * MIB, openDocuments: 9 };
      const documents = new Documents({ replica, timers: node.env.timers, account: node.env.account, limits });
      const room = await documents.open(KEY, "yjs");
      const doc = new Y.Doc();
      doc.on("update", (update: Uint8Array) => void room.edit(update, { author: "ann" }));
      const edits = 3_000;
      for (let i = 0; i < edits; i++) {
        doc.getText("t").insert(0, "a");
        await cluster.kernel.sleep(5);
      }
      const house = new DocumentCompaction({
        ...node.env,
        replica,
        replication: { historyMs: DAY_MS },
        engines: { engineOf },
      });
      using commits = vi.spyOn(Pipeline.prototype, "housekeep");
      await house.fold(KEY);
      expect((await replica.documents.all(KEY)).size).toBeLessThan(edits / 2);
      const freedBytes = commits.mock.calls.reduce((sum, [commit]) => sum + (commit.freedBytes ?? 0), 0);
      expect(freedBytes, "what the store is told").toBeGreaterThan(edits);
      await cluster.converged();
      expect((await cluster.at("us").documents.read(KEY)).parts.length).toBeGreaterThan(0);
      documents.stop();
      house.stop();
    });
    expect(cluster.failures).toEqual([]);
  });

  it("become few where nobody will extend them, and say the same; history keeps who wrote when", async () => {
    const cluster = new ReplicaCluster(7, ["eu", "us", "ap"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const at = (name: string, historyMs: number): DocumentCompaction => {
        const { node, replica } = cluster.members.get(name) as NonNullable<ReturnType<typeof cluster.members.get>>;
        const { account, clock, timers, log } = node.env;
        return new DocumentCompaction({
          replica,
          account,
          clock,
          timers,
          log,
          replication: { historyMs },
          engines: { engineOf },
        });
      };
      const { node, replica } = cluster.members.get("eu") as NonNullable<ReturnType<typeof cluster.members.get>>;
      const limits = { documentBytes: 8 * MIB, openDocuments: 9 };
      const documents = new Documents({ replica, timers: node.env.timers, account: node.env.account, limits });
      const room = await documents.open(KEY, "yjs");
      const doc = new Y.Doc();
      const type = async (text: string, author: string, reason?: string): Promise<void> => {
        const before = Y.encodeStateVector(doc);
        doc.getText("t").insert(0, text);
        await room.edit(Y.encodeStateAsUpdate(doc, before), { author, ...(reason !== undefined && { reason }) });
      };
      const text = async (name: string): Promise<string> => {
        const { parts } = await cluster.at(name).documents.read(KEY);
        const read = new Y.Doc();
        for (const { update } of parts) Y.applyUpdate(read, update);
        expect(read.store.pendingStructs).toBeNull();
        return read.getText("t").toString();
      };
      const count = async (name: string): Promise<number> => (await cluster.at(name).documents.all(KEY)).size;

      cluster.kernel.cut("eu", "ap");
      for (let i = 0; i < 20; i++) await type("a", i < 10 ? "ann" : "ben", i < 19 ? undefined : "undo of ann …");
      const house = at("eu", DAY_MS);
      await house.fold(KEY);
      expect(await count("eu"), "an owner may lack them, and extend what it has").toBe(20);

      cluster.kernel.heal();
      await cluster.converged();
      await cluster.kernel.sleep(5_000);
      await house.fold(KEY);
      const kept = [...(await cluster.at("eu").documents.all(KEY)).values()];
      expect(kept.map(({ stamp, edits }) => [stamp.author, edits]).sort()).toEqual([
        ["ann", 10],
        ["ben", 1],
        ["ben", 9],
      ]);
      expect(await text("eu")).toBe("a".repeat(20));

      await at("us", 0).fold(KEY);
      expect(await count("us"), "what nobody looks back at is one part").toBe(1);
      await type("b", "ann");
      await cluster.converged();
      for (const name of ["eu", "us", "ap"]) expect(await text(name)).toBe(`b${"a".repeat(20)}`);

      await cluster.kernel.sleep(60_000);
      cluster.kernel.cut("ap", "us");
      cluster.kernel.cut("ap", "eu");
      await cluster.at("us").write({ ...del(KEY.key), bucket: KEY.bucket });
      await cluster.kernel.sleep(5_000);
      const late = at("us", 0);
      for (let i = 0; i < 3; i++) await late.fold(KEY);
      expect(await count("us"), "an owner that hasn't heard of it may write on").toBeGreaterThan(0);
      cluster.kernel.heal();
      await cluster.converged();
      await cluster.kernel.sleep(5_000);
      const soon = at("eu", 30_000);
      for (let i = 0; i < 3; i++) await soon.fold(KEY);
      expect(await count("eu"), "a deletion can be undone within the history").toBeGreaterThan(0);
      await late.fold(KEY);
      expect(await count("us")).toBe(0);
      documents.stop();
      for (const one of [house, soon, late]) one.stop();
    });
    expect(cluster.failures).toEqual([]);
  });
});
