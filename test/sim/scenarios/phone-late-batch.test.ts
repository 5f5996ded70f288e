import { describe, expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get } from "./kit.ts";

// A phone gets no response from eu1, and repeats its batch three days later at us2.

const KEY = "dev-title";
const DAY_MS = 86_400_000;

interface Story {
  readonly c: SimCluster;
  readonly phone: Phone;
  /** The phone's requests don't arrive until `later`. */
  readonly breakRoute: () => void;
  /** Lets three days pass, with all nodes off to keep the run short. Then the phone reaches only us2. */
  readonly later: (meanwhile?: () => Promise<void>) => Promise<void>;
}

describe.each([
  { addresses: ["balancer"], isInHome: false },
  { addresses: ["balancer"], isInHome: true },
  { addresses: ["eu1", "us2"], isInHome: false },
])("with the addresses $addresses (in a home: $isInHome)", ({ addresses, isInHome }) => {
  function story(body: (story: Story) => Promise<void>): Promise<void> {
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" } });
      let reachable: string | null = "eu1";
      const request: SimCluster["request"] = (address, ...rest) =>
        reachable !== null && (address === "balancer" || address === reachable)
          ? c.request(reachable, ...rest)
          : Promise.reject(new TypeError("no route"));
      const phone = new Phone({ cluster: c, bucket: "b", nodes: addresses, rng: seededRng(1), request });
      phone.connect();
      await phone.load();
      await c.until(() => phone.copy.status === "live", 10_000, "the phone is connected");
      const later: Story["later"] = async (meanwhile) => {
        phone.kill();
        for (const node of c.names) await c.stop(node);
        await c.kernel.sleep(3 * DAY_MS);
        for (const node of c.names) c.start(node);
        await c.kernel.sleep(30_000);
        await meanwhile?.();
        reachable = "us2";
        phone.connect();
        await phone.load();
        await c.kernel.sleep(90_000);
      };
      const breakRoute = (): void => {
        reachable = null;
      };
      await body({ c, phone, breakRoute, later });
      phone.kill();
    };
    // With a home, us2 holds no shard, and forwards the batch.
    const nodes = [...nodesIn({ eu: 1, us: 1 }), { name: "us2", region: "ap" }];
    return inCluster(1, run, { nodes });
  }

  it("an old batch that an unreachable node may have is listed, and is applied once", () =>
    story(async ({ c, phone, later }) => {
      c.cutRegion("eu");
      await phone.unanswered(() => phone.copy.at(KEY).edit((it) => it.increment()));
      expect(await get(c, "eu1", KEY)).toBe(1);
      await later();
      expect([await get(c, "us1", KEY), phone.copy.refused]).toMatchObject([404, [{ slug: "outcome-unknown" }]]);
      c.heal();
      await c.kernel.sleep(60_000);
      expect([await get(c, "us1", KEY), phone.copy.refused]).toEqual([1, []]);
    }));

  it("an old batch that never arrived is applied by a node that has heard from all owners", () =>
    story(async ({ c, phone, breakRoute, later }) => {
      breakRoute();
      await phone.unanswered(() => phone.copy.at(KEY).edit((it) => it.increment()));
      await later(async () => c.crash("eu1"));
      expect([await get(c, "us1", KEY), phone.copy.refused]).toEqual([1, []]);
    }));
});
