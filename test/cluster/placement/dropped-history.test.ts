import { expect, it } from "vitest";
import * as Y from "yjs";
import { dropOf } from "../../../src/core/metadata/drops.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { startFollower } from "../../sim/followers.ts";
import { founded, newestState, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { del, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { withFollower } from "../followers/kit.ts";

// What requests show of bucket `b` after its drop.

const read = async (c: SimCluster, node: string, path: string): Promise<string> =>
  said(await c.request(node, { method: "GET", path }));

/** Writes a document, and deletes it. @returns the path that shows its text as it was before */
async function writeAndDelete(c: SimCluster, node: string, clientId: number, words: string): Promise<string> {
  const doc = new Y.Doc();
  doc.clientID = clientId;
  doc.getText("text").insert(0, words);
  const headers = { "content-type": "application/vnd.yjs.update" };
  const body = Uint8Array.from(Y.encodeStateAsUpdate(doc));
  expect((await c.request(node, { method: "POST", path: "/v1/documents/b/doc", headers, body })).ok).toBe(true);
  const { edits } = (await (await c.request(node, { method: "GET", path: "/v1/documents/b/doc/history" })).json()) as {
    edits: { to: string }[];
  };
  await c.kernel.sleep(3_000);
  await del(c, node, "doc");
  return `/v1/documents/b/doc?at=${new Date(Date.parse(edits[0]?.to ?? "") + 1_000).toISOString()}`;
}

/** Leaves the text "secret" in a live record, a deleted one, a resolved conflict and a deleted document.
 *  @returns the paths that show it */
async function writeSecrets(c: SimCluster, one: string, other: string): Promise<string[]> {
  await put(c, one, "live", "secret");
  await put(c, one, "deleted", "secret");
  await del(c, one, "deleted");
  await Promise.all([put(c, one, "resolved", "secret 1"), put(c, other, "resolved", "secret 2")]);
  const document = await writeAndDelete(c, one, 1, "secret");
  const id = (await c.request(one, { method: "GET", path: "/v1/kv/b/resolved" })).headers.get("starling-conflict");
  expect((await sendJson(c, one, "POST", `/v1/conflicts/${id}/resolve`, { value: "chosen" })).ok).toBe(true);
  await c.kernel.sleep(2_000);
  const paths = [
    ...["live", "deleted", "resolved"].map((key) => `/v1/history/b/${key}`),
    "/v1/explain/b/resolved",
    `/v1/conflicts/${id}/settled`,
    document,
  ];
  for (const path of paths) expect(await read(c, one, path), path).toContain("secret");
  return paths;
}

async function drop(c: SimCluster, node: string): Promise<void> {
  expect((await sendJson(c, node, "POST", "/v1/buckets/b/drop", {})).status).toBe(202);
  await c.until(() => !dropOf(newestState(c), "b"), 60_000, "the end of the drop");
}

async function expectNoSecret(c: SimCluster, nodes: readonly string[], paths: readonly string[]): Promise<void> {
  for (const node of nodes)
    for (const path of paths)
      expect(await read(c, node, path), `${node} ${path}`).toMatch(/^(?:200|404) (?!.*secret)/s);
}

it.each(["everywhere", "eu"])("a bucket in %s starts without history after a drop, also after a restart", (home) =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      if (home === "eu") await setHome(c, "eu", { buckets: ["b"], regions: { eu: 2 }, shards: 2 });
      for (const value of ["kept", "replaces it"]) await sendJson(c, "eu1", "PUT", "/v1/kv/other/k", value);
      const paths = await writeSecrets(c, "eu1", "eu2");
      await drop(c, "eu1");
      await expectNoSecret(c, c.names, paths);
      await c.kernel.sleep(3_000);
      expect(await read(c, "eu1", "/v1/kv/b/deleted")).toMatch(/^404 .*"unknown"/);
      for (const value of ["first", "second"]) await put(c, "eu1", "live", value);
      const document = await writeAndDelete(c, "eu1", 2, "new text");
      await c.kernel.sleep(2_000);
      for (const node of c.names) c.crash(node);
      await c.startAll();
      await c.kernel.sleep(15_000);
      await expectNoSecret(c, c.names, [...paths, document]);
      for (const node of c.names) {
        expect(await read(c, node, "/v1/history/b/live")).toMatch(/second.*first/);
        expect(await read(c, node, document)).toContain("new text");
        expect(await read(c, node, "/v1/history/other/k")).toContain("kept");
      }
    },
    { nodes: nodesIn({ us: 1, eu: 2 }) },
  ),
);

it("a follower hides the history that it receives only after the drop", () =>
  withFollower(async (c) => {
    c.crash("edge");
    const paths = await writeSecrets(c, "eu", "us");
    await drop(c, "eu");
    await startFollower(c, "edge");
    await c.kernel.sleep(10_000);
    await expectNoSecret(c, ["edge"], paths);
    for (const value of ["first", "second"]) await put(c, "eu", "live", value);
    await c.kernel.sleep(3_000);
    const response = await c.request("edge", { method: "GET", path: "/v1/history/b/live" });
    expect(response.headers.get("starling-node")).toBe("edge");
    expect(await response.text()).toMatch(/^(?!.*secret).*second.*first/);
  }));

it("history shows a deleted value of an encrypted bucket until its key is destroyed", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      expect((await c.request("eu1", { method: "PUT", path: "/v1/buckets/b/key" })).ok).toBe(true);
      await c.kernel.sleep(2_000);
      const paths = await writeSecrets(c, "eu1", "eu2");
      expect((await c.request("eu1", { method: "DELETE", path: "/v1/buckets/b/key" })).ok).toBe(true);
      await c.kernel.sleep(5_000);
      for (const node of c.names)
        for (const path of paths) expect(await read(c, node, path), path).toMatch(/^\d+ (?!.*secret)/s);
    },
    {
      nodes: nodesIn({ eu: 2 }),
      wrappingKeys: () => ({ find: async () => [new Uint8Array(32).fill(7)], destroy: async () => null }),
    },
  ));
