import { expect, it } from "vitest";
import * as Y from "yjs";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, nodesIn, runningAt, setHome, settled } from "../../sim/homes.ts";
import { beginMove, moved, movesEnded, phaseOf, setApart } from "../../sim/moves.ts";
import { SHARDS_DIR } from "../../sim/observed.ts";
import { get, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

// Moves under conditions that simulated runs with random faults have brought about.

/** Home `eu` is on eu1 alone, and home `us` on us1. */
function withHomes(buckets: string[], run: (c: SimCluster) => Promise<void>, more: Partial<SimClusterOptions> = {}) {
  const inHomes = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: [], regions: { eu: 1 }, shards: 1 });
    await setHome(c, "us", { buckets, regions: { us: 1 }, shards: 1 });
    await run(c);
  };
  return inCluster(1, inHomes, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }), raft: { tickMs: 250 }, ...more });
}

it("moves a bucket that has more records than writes may wait for a commit", () =>
  withHomes(
    [],
    async (c) => {
      for (const key of "abcde") await put(c, "us1", key, 1);
      await moved(c, "us1", "eu");
      expect(await get(c, "us1", "e")).toBe(1);
    },
    { config: (config) => ({ ...config, limits: { ...config.limits, queuedWrites: 3 } }) },
  ));

it("a document that is still open at its mover shows what was carried back", () =>
  withHomes(["b"], async (c) => {
    const doc = new Y.Doc();
    doc.getText("text").insert(0, "one");
    const headers = { "content-type": "application/vnd.yjs.update" };
    const body = Uint8Array.from(Y.encodeStateAsUpdate(doc));
    await c.request("us1", { method: "POST", path: "/v1/documents/b/doc", headers, body });
    for (const home of ["eu", "us"]) await moved(c, "us1", home);
    expect(await get(c, "us1", "doc")).toEqual({ text: "one" });
  }));

it("a move ends although the old home has lost writes that were carried already", () =>
  withHomes(["b"], async (c) => {
    const folder = `${SHARDS_DIR}/us.0`;
    await put(c, "us1", "kept", 1);
    const image = present(c.image("us1", folder), "it holds the shard");
    await put(c, "us1", "lost", 1);
    c.crash("ap1"); // the move waits for this member
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(3_000);
    c.crash("us1");
    c.restoreImage("us1", image, folder);
    await c.startAll();
    await movesEnded(c, 30_000);
    expect(await get(c, "us1", "kept")).toBe(1);
  }));

it("a holder that has missed the switch answers no session from the old copy", () =>
  withHomes(["b"], async (c) => {
    await put(c, "us1", "k", "old");
    // The coordinator has had its last answer from us1 when it proposes the switch.
    const { plane } = runningAt(c, "eu1");
    const propose = plane.propose.bind(plane);
    plane.propose = (wish, timeoutMs) => {
      if (wish.kind === "move-report" && wish.step === "switch") setApart(c, "us1");
      return propose(wish, timeoutMs);
    };
    await beginMove(c, "eu1", "eu");
    await c.until(() => phaseOf(c) === "clearing", 20_000, "the switch");
    await c.kernel.sleep(500);
    const session = (await put(c, "eu1", "k", "new")).headers.get("starling-session") ?? "";
    const read = { method: "GET", path: "/v1/kv/b/k?r=session", headers: { "starling-session": session } };
    expect(await said(await c.request("us1", read))).toMatch(/^503 .*bucket-closed/);
    expect([await get(c, "us1", "k", "?r=quorum"), await get(c, "us1", "k")]).toEqual([503, "old"]);
    c.heal();
    await movesEnded(c);
    expect(await said(await c.request("us1", read))).toBe('200 "new"');
  }));

it("a bucket moves back to a home that still waits for a lost value, to remove it", () =>
  withHomes(["b"], async (c) => {
    const folder = `${SHARDS_DIR}/us.0`;
    const image = present(c.image("us1", folder), "it holds the shard");
    const context = (await put(c, "us1", "k", "lost")).headers.get("starling-context") ?? "";
    c.crash("us1");
    c.restoreImage("us1", image, folder);
    await c.startAll();
    await settled(c);
    expect((await put(c, "us1", "k", "kept", "", { "starling-context": context })).status).toBe(204);
    for (const home of ["eu", "us"]) await moved(c, "us1", home);
    expect(await get(c, "us1", "k")).toBe("kept");
  }));
