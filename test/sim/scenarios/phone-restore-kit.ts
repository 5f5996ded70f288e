import { seededRng } from "../../../src/kernel/rng.ts";
import { withBackups } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { Phone } from "../phone.ts";
import { restoredNode } from "../twins.ts";

export interface Scene {
  readonly c: SimCluster;
  readonly phone: Phone;
  /** Asks the cluster that the phone reaches. */
  readonly request: SimCluster["request"];
  /** From now on the phone reaches a new cluster, which has the backup. */
  restoreCluster(atMs?: number, name?: string, without?: string): Promise<void>;
  /** The same while the phone is offline. Resolves when it has the new cluster's snapshot. */
  reconnectAfterRestore(atMs?: number, name?: string, without?: string): Promise<void>;
}

/** Runs with one node that makes a backup only when it is asked to, and a phone that is not connected yet. */
export function withPhone(run: (scene: Scene) => Promise<void>): Promise<void> {
  const withCluster = async (c: SimCluster): Promise<void> => {
    let request: SimCluster["request"] = c.request.bind(c);
    const way: typeof request = (...asked) => request(...asked);
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1), request: way });
    const restoreCluster: Scene["restoreCluster"] = async (...how) => {
      request = await restoredNode(c, ...how);
    };
    const reconnectAfterRestore: Scene["restoreCluster"] = async (...how) => {
      phone.disconnect();
      await c.until(() => phone.copy.status === "offline", 10_000, "the phone is offline");
      await restoreCluster(...how);
      phone.connect();
      await c.until(() => phone.copy.status === "live", 60_000, "the snapshot of the restored cluster");
    };
    await run({ c, phone, request: way, restoreCluster, reconnectAfterRestore });
    phone.kill();
  };
  return withBackups(1, { eu: 1 }, withCluster, { everyMs: 3_600_000, tuning: () => ({}) });
}
