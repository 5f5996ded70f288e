import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";

const REMOVE = [{ op: "remove", elements: ["bob"] }];
const REMOVALS = [
  ["DELETE /v1/kv/b/members", undefined],
  ["POST /v1/ops/b/members", { ops: REMOVE }],
  ["POST /v1/batch?atomic", { items: [{ action: "ops", bucket: "b", key: "members", ops: REMOVE }] }],
] as const;

/** The session with which the change feed of eu1 tells the record. */
async function toldSession(c: SimCluster): Promise<string | undefined> {
  const headers = { accept: "application/x-ndjson" };
  const { body } = await c.request("eu1", { method: "GET", path: "/v1/changes?bucket=b", headers });
  const reader = (body as ReadableStream<Uint8Array>).getReader();
  let text = "";
  while (!text.includes('"kind":"token"')) text += new TextDecoder().decode((await reader.read()).value);
  await reader.cancel();
  return /"session":"([^"]+)"/.exec(text)?.[1];
}

it.each([
  ["write", false],
  ["write", true],
  ["feed", false],
  ["feed", true],
])(
  "a removal that prefers the session of a %s is refused where it would miss a value (in a home: %s)",
  async (source, isInHome) => {
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 2 });
      const add = (name: string): object => ({ ops: [{ op: "add", elements: [name] }] });
      await clientAt(c, "eu1")("POST /v1/ops/b/members?w=all", add("ada"));
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      const { headers } = await clientAt(c, "eu1")("POST /v1/ops/b/members", add("bob"));
      const session = source === "feed" ? await toldSession(c) : headers.get("starling-session");
      const terms = { "starling-session": session ?? "", prefer: "session,return=minimal" };
      for (const node of ["us1", "us2", "us3"]) {
        const ask = clientAt(c, node);
        for (const [request, body] of REMOVALS)
          expect([request, (await ask(request, body, terms)).json?.type]).toEqual([request, "session-not-met"]);
        expect((await ask("GET /v1/kv/b/members")).json).toEqual(["ada"]);
        expect((await ask("DELETE /v1/kv/b/other", undefined, { prefer: "session" })).status).toBe(204);
      }
      c.heal();
      await c.kernel.sleep(20_000);
      expect((await clientAt(c, "us1")("POST /v1/ops/b/members?w=all", { ops: REMOVE }, terms)).status).toBe(204);
      expect((await clientAt(c, "eu1")("GET /v1/kv/b/members")).json).toEqual(["ada"]);
      expect(await toldSession(c)).toBeUndefined();
    };
    await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 3 }) });
  },
);
