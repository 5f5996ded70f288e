import { describe, expect, it } from "vitest";
import { type GossipHost, startGossip } from "../../gossip/drivers/gossip-host.ts";
import { PROFILES } from "../../gossip/index.ts";
import type { SimKernel, SimNode } from "../sim/env.ts";
import { CLEAR, LOOKUPS } from "./envelopes.ts";
import { PORT, sees, simulated, start, withNetwork } from "./hosts.ts";
import { actor } from "./one-member.ts";

/** Starts a member that listens on all addresses, and tells the others a name. `found` answers each lookup of it. */
async function startNamed(
  kernel: SimKernel,
  found: (node: SimNode) => readonly string[],
  seed: SimNode,
): Promise<{ readonly node: SimNode; readonly host: GossipHost }> {
  const node = kernel.makeEnv({ name: "named", region: "eu" });
  const resolve = async (name: string): Promise<readonly string[]> => {
    expect(name).toBe("named.example");
    const addresses = found(node);
    if (addresses.length === 0) throw new Error("DNS knows no such name");
    return addresses;
  };
  const host = await startGossip({
    env: withNetwork(node.env, { resolve }),
    config: {
      name: "named",
      bind: { host: "0.0.0.0", port: PORT },
      advertise: { host: "named.example", port: PORT },
      label: "shop",
      ...CLEAR,
      profile: PROFILES.lan,
      lookups: LOOKUPS,
      seeds: [`${seed.host}:${PORT}`],
    },
    meta: new Map([["actor", actor("named", Math.floor(node.env.clock.wallMs()))]]),
    onEvent: () => undefined,
  });
  return { node, host };
}

describe("a member that tells others a name", () => {
  it(
    "is known by the name's address, once DNS has one; loopback is none",
    simulated(async (kernel) => {
      const a = await start(kernel, "a");
      let lookups = 0;
      const named = await startNamed(
        kernel,
        ({ host }) => {
          lookups += 1;
          return lookups < 3 ? [] : lookups < 5 ? ["127.0.1.1"] : ["127.0.1.1", host];
        },
        a.node,
      );
      expect([lookups, named.host.local]).toEqual([5, { host: named.node.host, port: PORT }]);
      await kernel.until(() => sees(a.host, "a alive", "named alive"), 20_000);
      expect(a.host.member("named")?.address.host).toBe(named.node.host);
    }),
  );

  it(
    "is known by the next address when the name's changes while it runs",
    simulated(async (kernel) => {
      const a = await start(kernel, "a");
      let isMoved = false;
      // Nobody is at the first address any more: it was another machine's.
      const gone = kernel.makeEnv({ name: "gone", region: "eu" });
      gone.crash();
      const named = await startNamed(kernel, ({ host }) => [isMoved ? host : gone.host], a.node);
      expect(named.host.local.host).toBe(gone.host);
      isMoved = true;
      await kernel.until(() => a.host.member("named")?.address.host === named.node.host, 60_000);
      await kernel.until(() => sees(a.host, "a alive", "named alive"), 20_000);
      expect(named.host.local.host).toBe(named.node.host);
      await named.host.close();
      await kernel.sleep(100_000); // nothing is asked any more
    }),
  );
});
