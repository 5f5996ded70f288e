import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { BUCKET as SERVICES } from "../../../src/api/consul/instance.ts";
import { withArmor } from "../../../src/api/hkp/armor.ts";
import { BUCKET as KEY_SERVER } from "../../../src/api/hkp/layout.ts";
import { decodeCommand, encodeCommand } from "../../../src/core/metadata/codec.ts";
import { GATEWAY_BUCKETS } from "../../../src/core/metadata/gateway-buckets.ts";
import { ControlMachine } from "../../../src/core/metadata/state-machine.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { newestState, setHome, setHomeUnchecked } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { Owner } from "../hkp/owner.ts";
import { withBox } from "../s3/box.ts";
import { askAt, withPorts } from "./ports.ts";

// Clusters that were founded at feature level 3, and are not finalized. They may have holders that know no operations for gateways.

beforeAll(() => {
  const { apply } = ControlMachine.prototype;
  vi.spyOn(ControlMachine.prototype, "apply").mockImplementation(function (this: ControlMachine, entry) {
    const command = entry.index === 1 ? decodeCommand(entry.bytes) : null;
    if (command?.kind !== "init") return apply.call(this, entry);
    const founders = command.founders.map((founder) => ({ ...founder, protocol: { min: 1, max: 3 } }));
    return apply.call(this, { ...entry, bytes: encodeCommand({ ...command, founders }) });
  });
});
afterAll(() => void vi.restoreAllMocks());

const PORTS = { "hkp.bind": "HOST:11371", "consul.bind": "HOST:8500" };

it("no bucket of a gateway gets a home, by a move or by a prefix", () =>
  withPorts(1, PORTS, async (c) => {
    expect(newestState(c).featureLevel).toBe(3);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    const us = clientAt(c, "us");
    expect((await us("PUT /v1/default-key")).json.type).toBe("level-not-final");
    expect([...GATEWAY_BUCKETS.keys()]).toEqual(["locks", ...Object.values(KEY_SERVER), SERVICES].sort());
    const refusal = { status: 409, json: { type: "gateway-bucket" } };
    for (const bucket of GATEWAY_BUCKETS.keys()) {
      expect(await us(`POST /v1/buckets/${bucket}/move`, { to: "eu" })).toMatchObject(refusal);
      expect(await us("PUT /cluster/homes/eu", { buckets: ["b", bucket.slice(0, -1)] })).toMatchObject(refusal);
    }
  }));

it("no bucket of objects gets a home, and dry runs say so; the names of gateways that are off are free", () =>
  withPorts(1, { "s3.bind": "HOST:9000" }, async (c) => {
    await setHome(c, "eu", { buckets: ["services", "pg"], regions: { eu: 1 }, shards: 1 });
    await askAt(c, "us", 9000, "PUT /photos");
    const [us, refusal] = [clientAt(c, "us"), { status: 409, json: { type: "has-objects" } }];
    for (const dryRun of [true, false]) {
      expect(await us("POST /v1/buckets/photos/move", { to: "eu", dryRun })).toMatchObject(refusal);
      expect(await us(`PUT /cluster/homes/eu?dryRun=${dryRun}`, { buckets: ["photo"] })).toMatchObject(refusal);
    }
    const made = await askAt(c, "eu", 9000, "PUT /pg-dumps");
    expect([made.status, made.text]).toEqual([409, expect.stringContaining("upgrade finalize")]);
  }));

it("a key server whose buckets have a home says so, and calls no key missing, until the cluster is finalized", () =>
  withPorts(9, PORTS, async (c) => {
    await setHomeUnchecked(c, "eu", "pgp");
    const ann = new Owner("ann");
    const sent = await askAt(c, "eu", 11371, "POST /pks/add", {
      body: new URLSearchParams({ keytext: withArmor(ann.certificate(ann.name("Ann"))) }).toString(),
      headers: { "content-type": "application/x-www-form-urlencoded" },
    });
    const found = await askAt(c, "us", 11371, `GET /pks/lookup?op=get&search=0x${ann.fingerprint}`);
    expect([sent.status, found.status]).toEqual([409, 409]);
    await c.kernel.sleep(10_000);
    expect((await clientAt(c, "eu")("POST /cluster/upgrade/finalize", { level: 4 })).json).toMatchObject({
      featureLevel: 4,
    });
    await c.kernel.sleep(5_000);
    expect((await askAt(c, "us", 11371, `GET /pks/lookup?op=get&search=0x${ann.fingerprint}`)).status).toBe(404);
  }));

it("the bucket of a gateway that has a home already can move back, and its home can still be changed", () =>
  withPorts(1, {}, async (c) => {
    const lock = async (): Promise<number> => (await clientAt(c, "us")("POST /v1/locks/a", { ttl: "30s" })).status;
    await setHomeUnchecked(c, "eu", "lo");
    expect(await lock()).toBe(409);
    await setHome(c, "eu", { buckets: ["lo", "b"] });
    await moved(c, "us", "everywhere", "locks");
    expect(await lock()).toBe(200);
  }));

it("S3 takes no setting, tag or public access list until the upgrade is finalized", () =>
  withBox(9, async ([eu], c) => {
    const tried = async (): Promise<string[]> => [
      await eu.setLifecycle("/box", { Expiration: { Days: 1 } }),
      await eu.setTags("/box/k", { a: "b" }),
      await eu.tries("PUT /box/k", "a", { "x-amz-tagging": "a=b" }),
      await eu.tries("PUT /box/k", "a", { "x-amz-acl": "public-read" }),
    ];
    for (const path of ["/box/k", "/box/k?acl", "/box?acl"])
      expect(await eu.tries(`PUT ${path}`, undefined, { "x-amz-acl": "private" })).toBe("200");
    expect(await tried()).toEqual(Array(4).fill("501 NotImplemented"));
    await clientAt(c, "eu")("POST /cluster/upgrade/finalize", { level: 4 });
    expect(await tried()).toEqual(Array(4).fill("200"));
  }));
