import { describe, expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { type Ask, clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";

// A request counts at eu during a cut. Somebody writes at us, and then the request is repeated there.

const update = (field: string, op: object) => ({ op: "update", field, ops: [op] });
const title = (value: string) => update("title", { op: "assign", value });
const tags = (op: string, ...elements: string[]) => update("tags", { op, elements });
const COUNT = update("count", { op: "increment", by: 4 });
const NAMED = { "idempotency-key": "once" };

const WAYS = {
  single: (ask: Ask, ops: object[], headers = {}) => ask("POST /v1/ops/app/k", { ops }, headers),
  batch: (ask: Ask, ops: object[], headers = {}) =>
    ask("POST /v1/batch?atomic", { items: [{ action: "ops", bucket: "app", key: "k", ops }] }, headers),
};

describe.each([
  ["single", "us1", null],
  ["batch", "us1", null],
  ["single", "ap1", { eu: "all", us: "all" }],
  ["batch", "ap1", { eu: "all", us: "all" }],
] as const)("a %s write that is repeated at %s", (way, node, regions) => {
  const write = WAYS[way];

  /** @param first is null if the first attempt never arrives */
  function overtaken(
    first: object[] | null,
    run: (c: SimCluster, retry: (ops: object[]) => Promise<number>) => Promise<void>,
  ) {
    const withCluster = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (regions) await setHome(c, "home", { buckets: ["app"], regions, shards: 1 });
      const [eu, other] = [clientAt(c, "eu1"), clientAt(c, node)];
      await eu("POST /v1/ops/app/k?w=all", { ops: [title("old"), tags("add", "pot", "old"), COUNT] });
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      const nowMs = (): number => c.member(node).node?.clock.wallMs() ?? 0;
      const firstMs = nowMs();
      if (first) expect((await write(eu, first, NAMED)).status).toBe(200);
      await c.kernel.sleep(2_000);
      await write(other, [title("later"), tags("add", "pot"), COUNT]);
      await c.kernel.sleep(1_000);
      const prefer = (): string => `retry-age-ms=${Math.round(nowMs() - firstMs)}`;
      await run(c, async (ops) => (await write(other, ops, { ...NAMED, prefer: prefer() })).status);
    };
    return inCluster(1, withCluster, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
  }

  async function healed(c: SimCluster) {
    c.heal();
    await c.kernel.sleep(30_000);
    return clientAt(c, node)("GET /v1/kv/app/k?view=record&r=all");
  }

  it("leaves the later value in a conflict, and removes older ones", () => {
    const ops = [title("first"), tags("remove", "old")];
    return overtaken(ops, async (c, retry) => {
      expect(await retry(ops)).toBe(200);
      expect((await clientAt(c, node)("GET /v1/kv/app/k")).json.tags).toEqual(["pot"]);
      const { json, text } = await healed(c);
      expect([Boolean(json.conflict), text.includes('"later"'), text.includes('"first"')]).toEqual([true, true, true]);
    });
  });

  it.each([
    ["has counted", { title: "later", tags: ["old", "pot"], count: 4 }],
    ["never arrived", { title: "later", tags: ["old"], count: 0 }],
  ])("removes nothing later before it is known that the first attempt %s", (fate, value) => {
    const ops = [tags("remove", "pot"), update("count", { op: "reset" })];
    return overtaken(fate === "has counted" ? ops : null, async (c, retry) => {
      expect(await retry(ops)).toBe(503);
      await healed(c);
      expect(await retry(ops)).toBe(200);
      expect((await healed(c)).json.shown).toEqual(value);
    });
  });
});

it("an age that is no number is refused", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      const { json } = await clientAt(c, "eu1")("PUT /v1/kv/app/k", 1, { ...NAMED, prefer: "retry-age-ms=5s" });
      expect(json.type).toBe("bad-parameter");
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));

it("a retry behind a cut gives its TTL to no newer field but its own", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      const us = clientAt(c, "us1");
      await us("POST /v1/ops/app/other", { ops: [title("later")] });
      await us("POST /v1/ops/app/own", { ops: [COUNT] });
      await c.kernel.sleep(1_000);
      const retry = async (key: string) =>
        (await us(`POST /v1/ops/app/${key}?ttl=1m`, { ops: [COUNT] }, { ...NAMED, prefer: "retry-age-ms=5000" }))
          .status;
      expect([await retry("other"), await retry("own")]).toEqual([503, 200]);
    },
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));
