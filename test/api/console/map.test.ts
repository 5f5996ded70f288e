import { expect, test } from "vitest";
import { type Box, DOT_RADIUS_PX, layOut, shortName } from "../../../src/api/console/map-layout.ts";
import { cutsOf, type LinkedNode, wayText } from "../../../src/api/console/region-cuts.ts";

function overlap(a: Box, b: Box): boolean {
  return a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;
}

function contains(a: Box, b: Box): boolean {
  return a.x <= b.x && a.y <= b.y && b.x + b.width <= a.x + a.width && b.y + b.height <= a.y + a.height;
}

test.each([10, 27])("up to 50 regions with labels of %i characters fit a laptop, and nothing overlaps", (chars) => {
  for (let count = 1; count <= 50; count++) {
    const { frame, places } = layOut(count, chars);
    const dot = { width: 2 * DOT_RADIUS_PX, height: 2 * DOT_RADIUS_PX };
    const boxes = places.flatMap(({ x, y, label }) => [label, { x: x - DOT_RADIUS_PX, y: y - DOT_RADIUS_PX, ...dot }]);
    const wrong = boxes.filter((a) => !contains(frame, a) || boxes.some((b) => a !== b && overlap(a, b)));
    expect({ count: places.length, wrong }).toEqual({ count, wrong: [] });
    expect(frame.height).toBeLessThan(620);
    expect(frame.width).toBeLessThan(900);
  }
});

test("a long name keeps both its ends", () => {
  expect(shortName("northamerica-northeast2")).toBe("northamer…northeast2");
});

test("the detours of nodes become ways between regions, each once", () => {
  const node = (id: string, link: string, ...detours: { from: string; via: string }[]): LinkedNode => ({
    id,
    region: id.slice(0, 2),
    lag: { link, to: 0, from: 0 },
    detours,
  });
  const cuts = cutsOf([
    { id: "eu1", region: "eu", self: true, detours: [{ from: "us2", via: "us1" }] },
    node("us1", "up", { from: "ap1", via: "eu1" }, { from: "removed", via: "eu1" }),
    node("us2", "down"),
    node("ap1", "up", { from: "us1", via: "eu1" }, { from: "us2", via: "eu1" }),
    node("za1", "down"),
  ]);
  expect(cuts.map(({ name, ways }) => [name, ...ways.map(wayText)])).toEqual([
    ["ap – us", "ap → eu → us", "us → eu → ap"],
    ["eu – za"],
  ]);
});
