import { expect, it } from "vitest";
import { EVERYWHERE, shardAt } from "../../../src/cluster/placement/shard-map.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { auxPrefix } from "../../../src/replica/rows/aux-rows.ts";
import type { Commit } from "../../../src/storage/store.ts";
import { Violations } from "./history.ts";
import { Wall } from "./wall.ts";

const SHARD = shardAt({ home: "eu", first: 1 }, 0);
const commitOf = (bucket: string, key: string) => ({ rows: [{ bucket, key }] }) as unknown as Commit;
const call = (id: string, path: string) => ({ head: { head: { id, path } } });
const line = (node: string) => ({ node, level: "warn", event: "failed", fields: { path: "/b/secret" } }) as const;

function found(happen: (wall: Wall) => void): string[] {
  const violations = new Violations();
  const shardOf = ({ bucket }: { bucket: string }) => (bucket === "b" ? SHARD : EVERYWHERE);
  happen(new Wall({ isInside: (node) => node !== "us", shardOf, marker: /secret/, refuses: true }, violations));
  return violations.list.map(({ invariant }) => invariant);
}

it("the wall lets nodes inside have, log and send on what belongs to the home", () => {
  const inside = (wall: Wall): void => {
    wall.opened("eu", SHARD);
    wall.committed("eu", SHARD, commitOf("b", "secret"));
    wall.committed("us", EVERYWHERE, commitOf("other", "k"));
    wall.logged(line("eu"));
    for (const holder of ["eu2", "eu3"]) wall.sent("eu", holder, call("1", "/b/secret"));
  };
  expect(found(inside)).toEqual([]);
});

it.each<[string, (wall: Wall) => void]>([
  ["a folder outside", (wall) => wall.opened("us", SHARD)],
  ["a row among the data of all nodes", (wall) => wall.committed("eu", EVERYWHERE, commitOf("b", "k"))],
  [
    "a receipt there",
    (wall) => wall.committed("eu", EVERYWHERE, commitOf("$receipts", auxPrefix({ bucket: "b", key: "k" }))),
  ],
  ["a key in a log outside", (wall) => wall.logged(line("us"))],
  ["a value in a file outside", (wall) => wall.stored("us", "a file", utf8("\u00ffsecret"))],
  ["a key that passes a node which should refuse", (wall) => wall.sent("us", "eu", call("1", "/b/secret"))],
])("the wall rejects %s", (_, happen) => expect(found(happen)).toEqual(["homes are walls"]));

it("the wall rejects a call that two nodes send on", () => {
  const twice = (wall: Wall): void => {
    for (const node of ["eu", "eu2"]) wall.sent(node, "eu3", call("1", "/b/k"));
  };
  expect(found(twice)).toEqual(["one hop"]);
});

it("the wall lets the proxy of a detour pass a call on, but not through a second proxy", () => {
  const direct = call("1", "/b/k");
  const detour = { ...direct, head: { to: "eu3", head: direct.head } };
  const via = (second: (wall: Wall) => void) => (wall: Wall) => {
    wall.sent("eu", "eu2", detour, "detour");
    second(wall);
  };
  expect(found(via((wall) => wall.sent("eu2", "eu3", direct)))).toEqual([]);
  expect(found(via((wall) => wall.sent("eu2", "eu4", detour, "detour")))).toEqual(["one hop"]);
});
