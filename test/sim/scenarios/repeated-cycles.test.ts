import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { everywhere, ops, put } from "./kit.ts";

// Isolated nodes accept the same requests in different orders, so that their values replace each other in a cycle.

async function siblingsAt(c: SimCluster, node: string): Promise<string[]> {
  const { siblings } = (await c.getJson(node, "/v1/kv/b/order?siblings")) as { siblings: { value: string }[] };
  return siblings.map(({ value }) => value).sort();
}

// Each letter is a request's value and its idempotency key. A node accepts its requests from left to right.
it.each([
  { what: "a value that was replaced before it", eu: "xab", us: "ba", ap: "", shown: "ab" },
  { what: "the duplicate of a value that was replaced before it", eu: "xab", us: "ba", ap: "x", shown: "ab" },
  { what: "a duplicate that was replaced two writes before it", eu: "xyab", us: "ba", ap: "x", shown: "ab" },
  { what: "an earlier cycle", eu: "xyab", us: "ba", ap: "yx", shown: "ab" },
  { what: "a value whose only duplicate it replaced", eu: "axb", us: "ba", ap: "", shown: "ab" },
  { what: "none of its three values", eu: "ab", us: "bc", ap: "ca", shown: "abc" },
])("a cycle of replacements hides $what", ({ eu, us, ap, shown }) =>
  inCluster(1, async (c) => {
    await founded(c);
    for (const node of c.names) c.cutRegion(node);
    for (const [node, values] of Object.entries({ eu, us, ap }))
      for (const value of values)
        expect((await put(c, node, "order", value, "", { "idempotency-key": value })).status).toBe(204);
    c.heal();
    await c.converged();
    for (const node of c.names) expect(await siblingsAt(c, node)).toEqual([...shown]);
  }),
);

it("a cycle at one field or element stays visible if its requests also write others", () =>
  inCluster(1, async (c) => {
    await founded(c);
    c.cutRegion("us");
    const assign = (field: string, value: string) => ({ op: "update", field, ops: [{ op: "assign", value }] });
    for (const [node, names] of Object.entries({ eu: "ab", us: "ba" }))
      for (const name of names) {
        const fields = name === "a" ? ["f"] : ["f", "g"];
        const map = fields.map((field) => assign(field, name));
        const wide = Array.from({ length: 40 }, (_, i) => assign(`f${i}`, name));
        for (const [key, list] of Object.entries({ map, wide, set: [{ op: "add", elements: ["e", name] }] }))
          expect((await ops(c, node, key, list, "", { "idempotency-key": name + key })).status).toBeLessThan(300);
      }
    c.heal();
    await c.converged();
    const f = expect.stringMatching(/^[ab]$/);
    for (const map of await everywhere(c, "map")) expect(map).toEqual({ f, g: "b" });
    for (const wide of await everywhere(c, "wide")) expect(Object.keys(wide as object)).toHaveLength(40);
    for (const set of await everywhere(c, "set")) expect(set).toEqual(["a", "b", "e"]);
    expect((await ops(c, "eu", "map", [assign("g", "later")])).status).toBeLessThan(300);
    await c.converged();
    for (const map of await everywhere(c, "map")) expect(map).toEqual({ f, g: "later" });
  }));
