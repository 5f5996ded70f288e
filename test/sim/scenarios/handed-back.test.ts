import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { founded } from "../homes.ts";
import { everywhere, ops } from "./kit.ts";

// Holders of a shard go and stay again far more often than members do.

it("a share that was handed on as a whole, and comes back to its first node, is not taken for a deleted one", () =>
  inCluster(1, async (c) => {
    await founded(c);
    await ops(c, "eu", "tickets", [{ op: "bound", value: 0, min: 0 }], "?w=all");
    await c.kernel.sleep(2_000);
    // While ap has not heard of the request, its rights can move only with the whole share.
    c.cutNode("ap");
    const given = await ops(c, "eu", "tickets", [{ op: "giveBack", by: 5 }], "", { "idempotency-key": "delivery" });
    expect(given.status).toBe(200);
    for (const node of ["eu", "us"]) {
      await c.until(() => c.replica(node).hasHandedOn(), 30_000, `${node} has handed on`);
      await c.kernel.sleep(11_000);
    }
    c.heal();
    await c.converged();
    expect(await everywhere(c, "tickets")).toEqual([5, 5, 5]);
  }));
