import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { put, said } from "../../sim/scenarios/kit.ts";
import { withHome } from "./streams-kit.ts";

// What another node forwards counts in the account of the holder.

const MIB = 2 ** 20;
const LARGE = "v".repeat(MIB / 2);
const config = (base: Config): Config => ({ ...base, limits: { ...base.limits, valueBytes: MIB, rowBytes: 4 * MIB } });
const get = (c: SimCluster) => c.request("us1", { method: "GET", path: "/v1/kv/b/k" });

/** Fills the accounts of both holders but for this much. Returns the function that undoes it. */
function leaveFree(c: SimCluster, bytes: number): () => void {
  const claims = ["eu1", "eu2"].map((node) => {
    const { account } = present(c.member(node).node, "the node runs").env;
    const claim = account.claim("background");
    claim.resize(account.freeBytes("background") - bytes);
    return claim;
  });
  return () => {
    for (const claim of claims) claim.release();
  };
}

it("a holder refuses a burst of large responses for which it has no room", () =>
  withHome(
    1,
    {},
    async (c) => {
      expect((await put(c, "us1", "k", LARGE)).status).toBe(204);
      await c.kernel.sleep(2_000);
      const undo = leaveFree(c, 4 * MIB);
      const responses = await Promise.all(Array.from({ length: 60 }, () => get(c)));
      expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200, 503]));
      expect(
        await said(
          present(
            responses.findLast(({ ok }) => !ok),
            "one is refused",
          ),
        ),
      ).toMatch(/overloaded/);
      undo();
      expect((await get(c)).status).toBe(200);
    },
    { config },
  ));

it("a holder refuses a body for which it has no room, and writes nothing", () =>
  withHome(
    1,
    {},
    async (c) => {
      const undo = leaveFree(c, -16 * MIB);
      expect(await said(await put(c, "us1", "k", LARGE))).toMatch(/^503 .*overloaded/);
      undo();
      expect((await get(c)).status).toBe(404);
    },
    { config },
  ));
