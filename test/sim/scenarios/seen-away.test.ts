import { constants, gunzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { packing } from "../../../src/runtime/env/real/compression.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt, numbered, puts } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, heldAt, nodesIn, runningAt, setHome, settled } from "../homes.ts";
import { withRealLayout } from "../real-layout.ts";
import { put } from "./kit.ts";
import { drop, Handheld, monthPasses, set, standing } from "./seen-kit.ts";

withRealLayout();

// Devices that are away while nodes restart.

// All 200 as restarts of the process: RESTARTS=200 npx vitest run test/sim/scenarios/seen-away.test.ts
const RESTARTS = Number(process.env.RESTARTS ?? 1);
/** Further runs begin within a process: each writes under a name of its own, as after a restart. A home's vectors name all runs, and
 *  must outgrow a token. Elsewhere tokens leave out runs that have ended (ended-runs.test.ts has a thousand). */
const CASES = [
  { where: "on every node", runs: Math.max(RESTARTS, 10) },
  { where: "in a home", runs: Math.max(RESTARTS, 200) },
];
const [EU, US] = ["eu1", "us1"];

async function restartOften(c: SimCluster, runs: number): Promise<void> {
  const shard = runningAt(c, EU).placement.shardOf({ bucket: "b", key: "" });
  for (let run = 0; run < runs; run++) {
    if (run < RESTARTS) {
      c.crash(EU);
      await c.startAll();
      await settled(c);
    } else (heldAt(c, EU, shard)?.replica ?? c.replica(EU)).actorRetirement.beginAnother();
    const items = puts("b", numbered(8, `other/${run % 20}-`));
    while ((await clientAt(c, EU)("POST /v1/batch?atomic", { items })).status !== 200) await c.kernel.sleep(100);
  }
  // The cluster agrees that these runs are over.
  await c.kernel.sleep(15_000);
}

describe.each(CASES)("a device whose bucket lives $where", ({ where, runs }) => {
  it(
    `resumes after ${runs} restarts; after a month its old token replaces what it saw, and its lost batch counts once`,
    {
      timeout: 240_000 + RESTARTS * 10_000,
    },
    () =>
      inCluster(
        1,
        async (c) => {
          await founded(c);
          if (where === "in a home") await setHome(c, "eu", { buckets: ["b"], regions: { eu: "all" }, shards: 1 });
          const [early, phone] = [new Handheld(c, "early", "my/"), new Handheld(c, "phone", "my/")];
          for (const key of ["early", "seen", "changed", "dropped"]) await put(c, EU, `my/${key}`, "old");
          await early.hear(EU);
          await restartOften(c, runs);
          await phone.hear(EU);
          expect(phone.token.length).toBeLessThan(1_000);
          await put(c, EU, "my/news", "new");
          await c.kernel.sleep(60_000);
          await phone.hear(US);
          expect(phone.kinds).toEqual(["record", "token"]);

          await phone.count(EU, 1, "my/count");
          await put(c, US, "my/changed", "theirs");
          await monthPasses(c);
          const old = { seen: phone.token };
          await phone.hear(US);
          expect([phone.kinds[0], phone.marks]).toEqual(["snapshot", [1]]);
          expect(await phone.count(US, 1, "my/count")).toBe(200);
          const items = [set("my/seen", "mine"), set("my/changed", "mine"), drop("my/dropped")];
          expect(await phone.send(US, "next", items, old)).toBe("200");
          expect(await early.send(US, "first", [set("my/early", "mine"), set("my/news", "mine")])).toBe("200");
          expect(Object.entries(await standing(c, US)).filter(([key]) => key.startsWith("my/"))).toEqual([
            ["my/changed", ["mine", "theirs"]],
            ["my/count", [1]],
            ["my/early", ["mine"]],
            ["my/news", ["mine", "new"]],
            ["my/seen", ["mine"]],
          ]);
        },
        { nodes: nodesIn({ eu: 1, us: 1 }) },
      ),
  );
});

it("a device's first copy comes compressed, and each piece can be read when it arrives", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      await clientAt(c, EU)("POST /v1/batch", { items: puts("b", numbered(100)) });
      const ask = (query: string, encodings: string) => {
        const headers = { accept: "application/x-ndjson", "accept-encoding": encodings };
        return c.request(EU, { method: "GET", path: `/v1/changes?bucket=b${query}`, headers });
      };
      for (const plain of [await ask("", "gzip"), await ask("&device=d", "br, gzip;q=0")])
        expect(plain.headers.get("content-encoding")).toBeNull();
      const { headers, body } = await ask("&device=d", "deflate, gzip, br");
      let [packed, text] = [Buffer.alloc(0), ""];
      for await (const chunk of body ?? []) {
        packed = Buffer.concat([packed, chunk]);
        text = gunzipSync(packed, { finishFlush: constants.Z_SYNC_FLUSH }).toString();
        if (text.includes('"kind":"token"')) break;
      }
      expect([headers.get("content-encoding"), text.split("\n").length]).toEqual(["gzip", 103]);
      expect(packed.length).toBeLessThan(text.length / 2);
      const gzip = packing.gzip();
      const whole = Buffer.concat([gzip.add(Buffer.from("one ")), gzip.add(Buffer.from("two")), gzip.end()]);
      expect(gunzipSync(whole).toString()).toBe("one two");
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));
