import { createHash } from "node:crypto";
import { expect } from "vitest";
import { Owner } from "../../api/hkp/owner.ts";
import { KEPT, leftOut } from "../../core/metadata/kinds-and-events/cells.ts";
import { DEFAULT_TTL, type Kind } from "./kind.ts";
import type { Site } from "./site.ts";

// The rows of what gateways keep in records.

export const BOX = "box";

const md5 = (text: string): string => createHash("md5").update(text, "latin1").digest("hex");

/** Each version and delete marker of a key, with what a download of it gives. */
async function versionsOf(site: Site, key: string): Promise<object> {
  const { text } = await site.ask(`s3 GET /${BOX}?versions&prefix=${key}`);
  const versions: object[] = [];
  for (const [, kind, id, isLatest] of text.matchAll(
    /<(Version|DeleteMarker)>.*?<VersionId>(.*?)<.*?<IsLatest>(.*?)</gs,
  )) {
    const { status, text: body, headers } = await site.ask(`s3 GET /${BOX}/${key}?versionId=${id}`);
    const download = status === 200 ? { md5: md5(body), owner: headers.get("x-amz-meta-owner") } : { status };
    versions.push({ kind, id, isLatest, ...download });
  }
  return { versions, expires: (await site.ask(`GET /v1/kv/${BOX}/${key}`)).headers.get("starling-expires") };
}

const upload = (site: Site, key: string, body: string): Promise<unknown> =>
  site.must(`s3 PUT /${BOX}/${key}`, body, { "x-amz-meta-owner": "ada" });
const LARGE = "large".repeat(300_000);
const OWNER = new Owner("ada");

export const GATEWAYS: readonly Kind[] = [
  {
    name: "a bucket of objects, and its versioning",
    cells: KEPT,
    bucket: BOX,
    stage: "before",
    plant: async (site) => {
      await site.must(`s3 PUT /${BOX}`);
      await site.must(
        `s3 PUT /${BOX}?versioning`,
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
      );
      await upload(site, "lasting", "for ever");
      await site.must(`PUT /v1/buckets/${BOX}`, DEFAULT_TTL);
    },
    observe: async (site) => ({
      ...(await versionsOf(site, "lasting")),
      said: (await site.ask(`s3 GET /${BOX}?versioning`)).text,
    }),
    planted: { versions: [{ md5: md5("for ever") }], expires: null, said: expect.stringContaining("Enabled") },
  },
  {
    name: "objects with versions, delete markers and a TTL",
    cells: KEPT,
    bucket: BOX,
    plant: async (site) => {
      for (const body of ["monday", "tuesday"]) await upload(site, "dump", body);
      await site.must(`s3 DELETE /${BOX}/dump`);
    },
    observe: (site) => versionsOf(site, "dump"),
    planted: {
      versions: [
        { md5: md5("tuesday"), owner: "ada" },
        { md5: md5("monday") },
        { kind: "DeleteMarker", isLatest: "true" },
      ],
      expires: expect.any(String),
    },
  },
  {
    name: "the bytes of objects above 4 KiB",
    cells: {
      ...KEPT,
      exportImport: leftOut("An export has the manifests of objects only.", /the bytes of objects above 4 KiB/),
    },
    bucket: BOX,
    plant: (site) => upload(site, "large", LARGE),
    observe: (site) => versionsOf(site, "large"),
    planted: { versions: [{ md5: md5(LARGE) }] },
  },
  {
    name: "OpenPGP certificates",
    cells: KEPT,
    bucket: "pgp",
    plant: (site) => site.must("hkp POST /pks/v2/certs", OWNER.certificate(OWNER.name("Ada <ada@example.org>"))),
    observe: async (site) => {
      const { status, text } = await site.ask(`hkp GET /pks/lookup?op=get&search=0x${OWNER.fingerprint}`);
      return {
        status,
        text,
        byId: (await site.ask(`hkp GET /pks/lookup?op=get&search=0x${OWNER.fingerprint.slice(-16)}`)).status,
      };
    },
    planted: { status: 200, byId: 200 },
  },
  {
    name: "strings, numbers, hashes and sets of Redis clients",
    cells: KEPT,
    bucket: "redis",
    isUnreleased: true,
    plant: (site) =>
      site.redis("SET bytes \xff", "SET n 5 EX 9000", "INCRBY n 2", "HSET h age 5", "HINCRBY h age 1", "SADD s a \xff"),
    observe: async (site) => ({
      values: await site.redis("MGET bytes n", "HGETALL h", "SMEMBERS s"),
      expiry: await site.redis("PEXPIRETIME n"),
    }),
    planted: {
      values: [
        ["\xff", "7"],
        ["age", "6"],
        ["a", "\xff"],
      ],
    },
  },
  {
    name: "instances of services",
    cells: KEPT,
    bucket: "services",
    plant: (site) =>
      site.must("consul PUT /v1/agent/service/register", {
        Name: "web",
        ID: "web-1",
        Address: "192.0.2.1",
        Port: 80,
        Tags: ["blue"],
      }),
    observe: async (site) => {
      const instances: { Service: Record<string, unknown> }[] = await site.json("consul GET /v1/health/service/web");
      return { instances: instances.map(({ Service: { ID, Address, Port, Tags } }) => ({ ID, Address, Port, Tags })) };
    },
    planted: { instances: [{ ID: "web-1", Port: 80, Tags: ["blue"] }] },
  },
];
