import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connectEtcd, statusOf, withEtcd } from "../etcd.ts";
import { answers, type Member, until } from "../member.ts";
import type { Deploy } from "./deployment.ts";
import { CENTRE, REGIONS, roundTripsMsOf } from "./geography.ts";

// etcd with one member in each region, and its leader in the best-placed one.

const SETTLE_MS = 60_000;
const LONGEST_MS = Math.max(...REGIONS.flatMap(roundTripsMsOf));

/** https://etcd.io/docs/v3.5/tuning recommends a heartbeat of about the longest round trip, and an election timeout of
 *  at least ten round trips. With pre-vote, a member that returns from a partition doesn't depose the leader. */
const FLAGS = {
  "heartbeat-interval": String(LONGEST_MS),
  "election-timeout": String(10 * LONGEST_MS),
  "pre-vote": "true",
};

export const etcdAcrossRegions: Deploy = async (proxy, use) => {
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-etcd-"));
  try {
    return await withEtcd(
      dir,
      REGIONS,
      // The members are killed at the end, because stopping all at once takes seconds.
      (members) =>
        use({
          servers: members,
          writable: REGIONS,
          modes: [{ name: "etcd", isMajority: true, connect: (url) => connectEtcd(url) }],
          observe: (url) => connectEtcd(url, "serializable"),
          settle: () => settle(members),
        }).finally(() => Promise.all(members.map((member) => member.kill()))),
      { wiring: proxy, flags: FLAGS },
    );
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
};

/** Moves the leadership to the centre, and waits until all members know that and serve reads. Their statuses alone don't
 *  show that: an election may still be under way after a partition, and a read that meets its end is refused. */
async function settle(members: readonly Member[]): Promise<void> {
  await Promise.all(members.map(({ url }) => answers(`${url}/version`, SETTLE_MS)));
  const isLedFromCentre = async (): Promise<boolean> => {
    const statuses = await Promise.all(members.map(statusOf));
    const targetID = statuses[REGIONS.indexOf(CENTRE)]?.header.member_id;
    if (statuses.every(({ leader }) => leader === targetID)) return true;
    const leader = members[statuses.findIndex(({ header, leader }) => header.member_id === leader)];
    if (leader && leader.name !== CENTRE) {
      const body = JSON.stringify({ targetID });
      await (await fetch(`${leader.url}/v3/maintenance/transfer-leadership`, { method: "POST", body })).arrayBuffer();
    }
    return false;
  };
  const isSettled = async (): Promise<boolean> =>
    (await isLedFromCentre()) && (await Promise.all(members.map(servesReads))).every(Boolean) && isLedFromCentre();
  await until(`etcd's leader is in ${CENTRE}, and all members serve reads`, isSettled, SETTLE_MS);
}

async function servesReads({ url }: Member): Promise<boolean> {
  const response = await fetch(`${url}/v3/kv/range`, {
    method: "POST",
    body: JSON.stringify({ key: btoa("settled") }),
  });
  await response.arrayBuffer();
  return response.ok;
}
