import { expect, it } from "vitest";
import * as Y from "yjs";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { everywhere, json, put } from "./kit.ts";

async function ask(c: SimCluster, line: string, body?: unknown, headers: Record<string, string> = json) {
  const [method = "", path = ""] = line.split(" ");
  const answer = await c.request("eu1", {
    method,
    path,
    headers,
    ...(body !== undefined && { body: JSON.stringify(body) }),
  });
  return { status: answer.status, ...JSON.parse(await answer.text()) };
}

/** Bucket b has the default level `all`, and three conflicts. */
function withConflicts(isInHome: boolean, run: (c: SimCluster, ids: string[]) => Promise<void>): Promise<void> {
  const withCluster = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" }, shards: 2 });
    c.cutRegion("us");
    for (const key of ["k1", "k2", "k3"]) for (const node of ["eu1", "us1"]) await put(c, node, key, node);
    c.heal();
    await c.kernel.sleep(20_000);
    expect((await ask(c, "PUT /v1/policies/b", { show: "lww", w: "all" })).status).toBe(200);
    const { conflicts } = await ask(c, "GET /v1/conflicts?bucket=b");
    await run(
      c,
      conflicts.map(({ id }: { id: string }) => id),
    );
  };
  return inCluster(1, withCluster, { nodes: nodesIn({ eu: 1, us: 1 }) });
}

it.each([false, true])("settling, undoing and deleting by prefix meet the bucket's level (in a home: %s)", (isInHome) =>
  withConflicts(isInHome, async (c, [first, second]) => {
    const take = { take: "shown" };
    const deleted = async (prefix: string): Promise<unknown> => {
      const { id } = await ask(c, `DELETE /v1/kv/b?prefix=${prefix}`);
      await c.kernel.sleep(5_000);
      return ask(c, `GET /v1/operations/${id}`);
    };
    await put(c, "eu1", "other", 1);
    expect((await ask(c, `POST /v1/conflicts/${first}/resolve`, take)).status).toBe(200);
    expect(await deleted("other")).toMatchObject({ state: "done" });

    c.cutRegion("us");
    const unmet = { status: 504, type: "level-not-met", written: true };
    expect(await ask(c, `POST /v1/conflicts/${second}/resolve`, take)).toMatchObject(unmet);
    expect(await ask(c, "POST /v1/conflicts/resolve?bucket=b", take)).toMatchObject(unmet);
    expect(await ask(c, `POST /v1/conflicts/${first}/undo`, {})).toMatchObject(unmet);
    expect(await deleted("k1")).toMatchObject({
      state: "running",
      progress: { done: 1 },
      waitsFor: ["us1"],
    });
    c.heal();
    await c.kernel.sleep(20_000);
    expect(await everywhere(c, "k1")).toEqual([404, 404]);
  }),
);

it("calls about many records refuse the headers that are about one", () =>
  withConflicts(false, async (c, [id]) => {
    const line = { bucket: "b", key: "k1", value: "new" };
    const headers: Record<string, string>[] = [
      { "if-match": '"old"' },
      { "if-none-match": "*" },
      { "starling-context": "old" },
    ];
    for (const more of headers) {
      const answers = [
        await ask(c, "POST /v1/batch", { items: [{ action: "put", ...line }] }, { ...json, ...more }),
        await ask(c, "POST /v1/import", line, { "content-type": "application/x-ndjson", ...more }),
        await ask(c, "DELETE /v1/kv/b?prefix=k", undefined, more),
        await ask(c, `POST /v1/conflicts/${id}/resolve`, { take: "shown" }, { ...json, ...more }),
      ];
      expect(answers).toMatchObject(answers.map(() => ({ status: 400, type: "precondition-not-offered" })));
    }
  }));

it.each([false, true])(
  "an import meets the bucket's level, and its repetition waits again (in a home: %s)",
  async (isInHome) => {
    // Virtual time would run on while the library is being loaded.
    await engineOf("yjs");
    await withConflicts(isInHome, async (c) => {
      const doc = new Y.Doc();
      doc.clientID = 1;
      doc.getText("text").insert(0, "hello");
      const state = Buffer.from(Y.encodeStateAsUpdate(doc)).toString("base64");
      const lines = [
        { bucket: "b", key: "count", type: "counter", value: 3 },
        { bucket: "b", key: "text", type: "document", engine: "yjs", state },
      ];
      const send = (line: { bucket: string; key: string }, query = "") =>
        ask(c, `POST /v1/import${query}`, line, {
          "content-type": "application/x-ndjson",
          "idempotency-key": line.key,
        });
      const done = { status: 200, written: 1, refused: 0 };
      const detail = expect.stringContaining("w=all is the default of bucket b");

      c.cutRegion("us");
      for (const line of lines) {
        expect(await send(line, "?dryRun")).toMatchObject(done);
        expect(await send({ ...line, bucket: "plain" })).toMatchObject(done);
        for (const _ of ["first", "repeated"])
          expect(await send(line)).toMatchObject({ ...done, status: 503, type: "import-stopped", detail });
      }
      c.heal();
      await c.kernel.sleep(20_000);
      for (const line of lines) expect(await send(line)).toMatchObject(done);
      expect(await everywhere(c, "count")).toEqual([3, 3]);
    });
  },
);
