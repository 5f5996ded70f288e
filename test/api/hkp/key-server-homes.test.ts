import { expect, it } from "vitest";
import { withArmor } from "../../../src/api/hkp/armor.ts";
import { SWEEP_EVERY_MS } from "../../../src/api/hkp/key-server.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { moved, storedIn } from "../../sim/moves.ts";
import { askAt, type Reply, type Settings, withPorts } from "../gateway/ports.ts";
import { Owner, packet } from "./owner.ts";

const HOME = { buckets: ["pgp"], regions: { eu: 2 }, shards: 4 };
const ann = new Owner("ann");
const NAME = "Ann <ann@example.org>";

function withNodes(run: (c: SimCluster) => Promise<void>, settings: Settings = {}): Promise<void> {
  return withPorts(1, { "hkp.bind": "HOST:11371", ...settings }, run, { nodes: nodesIn({ eu: 2, us: 1 }) });
}

function add(c: SimCluster, node: string, bytes: Uint8Array): Promise<Reply> {
  return askAt(c, node, 11371, "POST /pks/add", {
    body: new URLSearchParams({ keytext: withArmor(bytes) }).toString(),
    headers: { "content-type": "application/x-www-form-urlencoded" },
  });
}

const lookUp = (c: SimCluster, node: string, search = `0x${ann.fingerprint}`): Promise<Reply> =>
  askAt(c, node, 11371, `GET /pks/lookup?op=get&search=${search}`);

async function keysIn(c: SimCluster, bucket: string): Promise<unknown> {
  return (await clientAt(c, "us1")(`GET /v1/kv/${bucket}`)).json.items;
}

it("a node outside the home takes, finds, revokes and forgets a key, and stores none of it", () =>
  withNodes(
    async (c) => {
      await setHome(c, "eu", HOME);
      expect(JSON.parse((await add(c, "us1", ann.certificate(ann.name(NAME)))).text).inserted).toHaveLength(1);
      expect(JSON.parse((await add(c, "us1", ann.revocation())).text).updated).toHaveLength(1);
      const { text } = await lookUp(c, "eu2");
      for (const search of [`0x${ann.fingerprint}`, `0x${ann.fingerprint.slice(-16)}`, "ann@example.org"])
        expect(await lookUp(c, "us1", search)).toMatchObject({ status: 200, text });
      expect((await storedIn(c, "pgp")).sort()).toEqual(["eu1:eu", "eu2:eu"]);
      const body = Uint8Array.from(packet(2, ann.sign(0, Buffer.from(`forget ${ann.fingerprint}`))));
      const forgotten = await askAt(c, "us1", 11371, `POST /pks/forget?search=0x${ann.fingerprint}`, { body });
      expect(forgotten).toMatchObject({ status: 200 });
      expect((await lookUp(c, "us1")).status).toBe(404);
      await c.kernel.sleep(5_000);
      expect([await keysIn(c, "pgp"), await keysIn(c, "pgp-index")]).toEqual([[], []]);
    },
    { "consistency.write": "quorum", "consistency.read": "quorum" },
  ));

it("keys stay through a move, a cut gives 503 and not 404, and an operator's flag has its key deleted", () =>
  withNodes(async (c) => {
    await add(c, "us1", ann.certificate(ann.name(NAME)));
    await setHome(c, "eu", { ...HOME, buckets: ["pgp-forgotten"] });
    const tried = await clientAt(c, "us1")("POST /v1/buckets/pgp/move", { to: "eu", dryRun: true });
    expect(tried.json.warnings).toEqual([
      "the key server also keeps data in pgp-confirmed, pgp-index: move these, too",
    ]);
    await moved(c, "us1", "eu", "pgp");
    expect((await lookUp(c, "us1", "ann@example.org")).status).toBe(200);
    const flag = { ops: [{ op: "enable" }] };
    expect((await sendJson(c, "us1", "POST", `/v1/ops/pgp-forgotten/${ann.fingerprint}`, flag)).ok).toBe(true);
    await c.kernel.sleep(SWEEP_EVERY_MS);
    expect([await keysIn(c, "pgp"), await keysIn(c, "pgp-index")]).toEqual([[], []]);
    c.cutRegion("us");
    expect((await lookUp(c, "us1")).status).toBe(503);
  }));
