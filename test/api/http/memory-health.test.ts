import { expect, it } from "vitest";
import { QUIET_MS } from "../../../src/api/health/memory.ts";
import { type Json, makeNode } from "./harness.ts";

it("health and metrics name the part that is refused and the part that holds the memory, until refusals stop", async () => {
  const node = makeNode();
  const { account } = node.deps.env;
  const check = async (): Promise<Json> =>
    (await node.json("GET", "/cluster/health")).checks.find(({ name }: Json) => name === "memory");
  const held = account.bytesMaxOf("streams");
  account.claim("streams").resize(held);
  expect(await check()).not.toHaveProperty("warning");

  for (const _ of ["first", "second"]) {
    account.claim("postgres").tryResize(1);
    expect(await check()).toMatchObject({ ok: true, detail: expect.stringMatching(/in: postgres\..*: streams \d/) });
    node.advance(QUIET_MS - 1);
    expect(await check()).toMatchObject({ warning: true });
  }
  node.advance(1);
  expect(await check()).not.toHaveProperty("warning");

  expect((await (await node.call("GET", "/metrics")).text()).split("\n")).toEqual(
    expect.arrayContaining([
      `starling_memory_account_bytes ${account.bytesMax}`,
      `starling_memory_used_bytes{part="streams"} ${held}`,
      'starling_memory_refusals_total{part="postgres"} 2',
      'starling_memory_refusals_total{part="streams"} 0',
    ]),
  );
});
