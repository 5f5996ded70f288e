import { expect, it } from "vitest";
import type { Copy } from "../../../src/client/offline/copy.ts";
import type { Edit, Told } from "../../../src/client/offline/device.ts";
import { noteOwn } from "../../../src/client/offline/own-ops.ts";

it("an edit in doubt that is confirmed after a later one is remembered before it", () => {
  const copy = { place: {}, records: new Map(), queue: [], hides: () => false } as unknown as Copy;
  const counting = (n: number): Edit => ({
    n,
    name: `edit ${n}`,
    atMs: n,
    seen: "",
    counted: 0,
    saw: [],
    parts: [{ key: "count", ops: [{ op: "increment", by: n }] }],
  });
  const inDoubt = { ...counting(2), refusal: { slug: "outcome-unknown", detail: "" } };
  const told = new Map<string, Told>([["count", { key: "count", type: "counter", value: 6 }]]);
  noteOwn(copy, told, [counting(1), counting(3), inDoubt], [], false);
  expect(told.get("count")?.own?.map(({ op }) => op.by)).toEqual([1, 2, 3]);
});
