import { gunzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toBase64 } from "../../../src/kernel/bytes.ts";
import { withPorts } from "../../api/gateway/ports.ts";
import { keysOf } from "../../api/s3/signer.ts";
import { memoryArchives } from "../../sim/archives.ts";
import { newestState, sendJson, setHome } from "../../sim/homes.ts";
import { backUpNow, Restorer } from "../placement/backups-kit.ts";

const KEY = new Uint8Array(32).fill(7);
const OPTIONS = {
  nodes: [{ name: "eu", region: "eu" }],
  secured: true,
  tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }),
};

it.each([
  ["an unencrypted backup has no hash of a token or a join token", null],
  ["an encrypted backup keeps the hashes of tokens", KEY],
])("%s, and says that its node required tokens", (_, key) =>
  withPorts(
    1,
    { "backup.to": "/b", "backup.every": "24d", ...(key && { "backup.key_file": "/key" }) },
    async (c) => {
      Object.assign(present(c.member("eu").node, "it runs").env.disk, { readText: async () => toBase64(KEY) });
      await setHome(c, "eu", { buckets: ["home"], regions: { eu: 1 }, shards: 1 });
      await keysOf(c, "writer");
      await (await sendJson(c, "eu", "POST", "/cluster/tokens", {})).text();
      expect(await backUpNow(c, "eu")).toMatchObject({ state: "done" });
      const { apiTokens, joinTokens } = newestState(c);
      const { env, restoring } = new Restorer(c);
      const archives = memoryArchives(c.kernel.places, () => 0);
      const archive = new Archive({ ...env, archives }, archives.open("/b"), c.config("eu").cluster.id, key);
      const plan = await restoring.plan(archive, Number.POSITIVE_INFINITY, { region: "eu" });
      expect([plan.requiresToken, plan.state.apiTokens.size, joinTokens.size]).toEqual([true, 1, 1]);
      if (key) return expect(plan.state.apiTokens).toEqual(apiTokens);
      const files = [...present(c.kernel.places.get("/b"), "it is open").values()];
      const stored = files.map(({ bytes }) => gunzipSync(bytes).toString("latin1")).join();
      expect([...apiTokens.values(), ...joinTokens.values()].filter(({ hash }) => stored.includes(hash))).toEqual([]);
    },
    OPTIONS,
  ),
);
