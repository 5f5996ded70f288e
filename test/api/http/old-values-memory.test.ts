import { beforeEach, expect, test, vi } from "vitest";
import { OLD_VALUES_SHARE } from "../../../src/db/records/log-walk.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { exchange, makeNode, type Node, slugOf } from "./harness.ts";

const VALUE_BYTES = 1_000_000;
const LARGE = { limits: { valueBytes: VALUE_BYTES, bodyBytes: 2 * VALUE_BYTES, rowBytes: 2 * VALUE_BYTES } };

/** The account of a node with 256 MiB. */
beforeEach(() => {
  const size = vi.spyOn(MemoryAccount.prototype, "bytesMax", "get").mockReturnValue(52 * 2 ** 20);
  return () => size.mockRestore();
});

/** Overwrites one record until its old values exceed what a response may load. */
async function overwrite(node: Node, letter: string): Promise<number> {
  const fitting = Math.floor((OLD_VALUES_SHARE * node.deps.env.account.bytesMax) / VALUE_BYTES);
  for (let count = 0; count < fitting + 3; count++)
    await node.call("PUT", "/v1/kv/b/k", { body: `${count}`.padEnd(VALUE_BYTES, letter) });
  return fitting;
}

test("the history of large values ends at its limit in bytes, and is refused while memory is full", async () => {
  const node = makeNode(0, LARGE);
  const { account } = node.deps.env;
  const fitting = await overwrite(node, "x");
  const { writes, end } = await node.json("GET", "/v1/history/b/k?limit=1000");
  expect([writes.length, end]).toEqual([fitting, "too-large"]);

  account.claim("background").resize(account.bytesMax - 4 * VALUE_BYTES);
  expect(await slugOf(await node.call("GET", "/v1/history/b/k?limit=1000"))).toBe("overloaded");
});

test("a conflict has no base if too many large values lie in between", async () => {
  const [eu, us] = [makeNode(0, LARGE), makeNode(1, LARGE)];
  await eu.call("PUT", "/v1/kv/b/k", { body: "base" });
  exchange(eu, us);
  await overwrite(eu, "e");
  await us.call("PUT", "/v1/kv/b/k", { body: "us" });
  exchange(eu, us);
  const id = (await eu.call("GET", "/v1/kv/b/k")).headers.get("starling-conflict");
  const { places } = await eu.json("GET", `/v1/conflicts/${id}`);
  expect(places[0]).toMatchObject({ base: null, why: "too-far" });
});
