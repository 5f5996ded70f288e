import { expect, it } from "vitest";
import { xmlOf } from "../../../src/api/s3/wire/xml.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson, setHome } from "../../sim/homes.ts";
import { withPorts } from "../gateway/ports.ts";
import { inCut } from "./box.ts";
import { Client, content, S3, textsOf } from "./client.ts";
import { keysOf, Signer } from "./signer.ts";

const PUBLIC = { "x-amz-acl": "public-read" };
const PRIVATE = { "x-amz-acl": "private" };
const DENIED = "403 AccessDenied";

function policy(more: object = {}): string {
  const usual = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::box/open/*" };
  return JSON.stringify({ Version: "2012-10-17", Statement: [{ ...usual, ...more }] });
}

const block = (name: string): string => xmlOf("PublicAccessBlockConfiguration", { [name]: true });

interface Scene {
  readonly c: SimCluster;
  readonly eu: Client;
  readonly us: Client;
  readonly visitor: Client;
  /** The statuses that a caller without keys gets for these paths. */
  seen(...paths: string[]): Promise<number[]>;
}

function withTokens(seed: number, run: (scene: Scene) => Promise<void>, hasHome = false): Promise<void> {
  const start = async (c: SimCluster): Promise<void> => {
    if (hasHome) await setHome(c, "far", { regions: { us: 1 }, shards: 4, buckets: ["box"] });
    const keys = await keysOf(c, "writer");
    const [eu, us, visitor] = [new Signer(c, "eu", keys), new Signer(c, "us", keys), new Client(c, "eu")];
    const seen: Scene["seen"] = (...paths) =>
      Promise.all(paths.map(async (path) => (await visitor.ask(`GET ${path}`)).status));
    expect(await eu.tries("PUT /box")).toBe("200");
    for (const key of ["open/a", "secret"]) await eu.ask(`PUT /box/${key}`, key);
    await run({ c, eu, us, visitor, seen });
  };
  return withPorts(seed, S3, start, { secured: true });
}

it("a policy opens the current objects under its prefix, and nothing else", () =>
  withTokens(1, async ({ c, eu, visitor, seen }) => {
    expect(await seen("/box/open/a", "/box/open/none", "/none/a", "/")).toEqual([403, 403, 403, 403]);
    expect(await eu.tries("PUT /box?policy", policy())).toBe("204");
    expect([(await eu.ask("GET /box?policy")).text, (await visitor.ask("GET /box/open/a")).text]).toEqual([
      policy(),
      "open/a",
    ]);
    expect(await seen("/box/open/none", "/box/open/a?response-content-type=text/html")).toEqual([404, 400]);
    const closed = [
      "",
      "?policy",
      "?versions",
      "/secret",
      "/none",
      ...["versionId=null", "tagging", "acl"].map((one) => `/open/a?${one}`),
    ];
    expect(await seen(...closed.map((path) => `/box${path}`))).toEqual(closed.map(() => 403));
    for (const request of ["PUT /box/open/a", "DELETE /box/open/a", "PUT /new", "POST /box?delete"])
      expect(await visitor.tries(request)).toBe(DENIED);
    expect(await visitor.tries("GET /box/secret", undefined, { "if-match": "other" })).toBe(DENIED);
    expect(await (await c.request("eu", { method: "GET", path: "/v1/audit" })).text()).toMatch(
      /s3.make-public[^}]*writer[^}]*s3:GetObject open/,
    );
    const unknown = [
      { Effect: "Deny" },
      { Condition: {} },
      { Action: "s3:*" },
      { Principal: { AWS: "1" } },
      { Resource: "arn:aws:s3:::box/*.jpg" },
    ];
    for (const more of unknown) expect(await eu.tries("PUT /box?policy", policy(more))).toBe("501 NotImplemented");
    for (const text of [
      "{",
      "[".repeat(9_000),
      `${policy({ Effect: "Deny" }).slice(0, -1)},${policy({}).slice(1)}`,
      policy({ Resource: "arn:aws:s3:::box" }),
      policy({ Resource: "arn:aws:s3:::other/*" }),
    ])
      expect(await eu.tries("PUT /box?policy", text)).toBe("400 MalformedPolicy");
    expect(await eu.tries("PUT /box?policy", policy({ Sid: "s".repeat(20_480) }))).toBe("400 MaxMessageLengthExceeded");
    await eu.ask("DELETE /box?policy");
    expect(await seen("/box/open/a")).toEqual([403]);
  }));

it.each([false, true])("an access list opens one version, or a bucket's listing (with a home: %s)", (hasHome) =>
  withTokens(
    2,
    async ({ c, eu, seen }) => {
      expect(await seen("/box/poster")).toEqual([403]);
      await eu.ask("PUT /box/poster", "a", PUBLIC);
      await eu.ask("PUT /box/copy", undefined, { "x-amz-copy-source": "/box/poster" });
      const [upload = ""] = textsOf(await eu.ask("POST /box/parts?uploads", undefined, PUBLIC), "UploadId");
      await eu.ask(`PUT /box/parts?uploadId=${upload}&partNumber=1`, content("part"));
      await eu.complete("/box/parts", upload, [content("part")]);
      expect(await seen("/box/poster", "/box/parts", "/box/copy", "/box")).toEqual([200, 200, 403, 403]);
      await eu.ask("PUT /box/poster", "b");
      await eu.ask("PUT /box/parts?acl", undefined, PRIVATE);
      for (const path of ["/box/copy", "/box"]) await eu.ask(`PUT ${path}?acl`, undefined, PUBLIC);
      expect(await seen("/box/poster", "/box/parts", "/box/copy", "/box")).toEqual([403, 403, 200, 200]);
      const audit = await (await c.request("eu", { method: "GET", path: "/v1/audit" })).text();
      expect([audit.match(/s3.make-public/g)?.length, audit.includes("poster")]).toEqual([4, !hasHome]);
    },
    hasHome,
  ),
);

it("each block of public access is enforced", () =>
  withTokens(3, async ({ eu, seen }) => {
    const open = async (): Promise<string[]> => [
      await eu.tries("PUT /box/k", "a", PUBLIC),
      await eu.tries("PUT /box?policy", policy()),
    ];
    await open();
    const expected = {
      BlockPublicAcls: [DENIED, "204", 200, 200],
      BlockPublicPolicy: ["200", DENIED, 200, 200],
      IgnorePublicAcls: ["200", "204", 403, 200],
      RestrictPublicBuckets: ["200", "204", 200, 403],
    };
    for (const [name, outcomes] of Object.entries(expected)) {
      await eu.ask("PUT /box?publicAccessBlock", block(name));
      expect([name, ...(await open()), ...(await seen("/box/k", "/box/open/a"))]).toEqual([name, ...outcomes]);
    }
    await eu.ask(
      "PUT /box?ownershipControls",
      xmlOf("OwnershipControls", { Rule: { ObjectOwnership: "BucketOwnerEnforced" } }),
    );
    expect([await open(), await seen("/box/k")]).toEqual([["400 AccessControlListNotSupported", "204"], [403]]);
  }));

it("private wins over a later change on the other side of a cut, and a new bucket inherits nothing", () =>
  withTokens(4, async ({ c, eu, us, seen }) => {
    await eu.ask("PUT /again");
    await inCut(c, async () => {
      await eu.ask("DELETE /box?policy");
      for (const path of ["/box", "/box/secret"]) await eu.ask(`PUT ${path}?acl`, undefined, PRIVATE);
      expect([await eu.tries("DELETE /again"), await eu.tries("PUT /again")]).toEqual(["204", "200"]);
      await eu.ask("PUT /box/open/a", "another upload");
      expect(await us.tries("PUT /box?policy", policy())).toBe("204");
      for (const path of ["/box", "/box/secret", "/box/open/a", "/again"])
        expect(await us.tries(`PUT ${path}?acl`, undefined, PUBLIC)).toBe("200");
    });
    expect(await seen("/box", "/box/secret", "/box/open/a", "/again")).toEqual([403, 403, 403, 403]);
  }));

it("a caller who may only write opens nothing, and neither do records that are copied from a public bucket", () =>
  withTokens(5, async ({ c, eu, seen }) => {
    await sendJson(c, "eu", "PUT", "/v1/roles/inbox", { grants: [{ verb: "write", bucketPrefix: "box" }] });
    const inbox = new Signer(c, "eu", await keysOf(c, "inbox"));
    expect([
      await inbox.tries("PUT /box/k", "a"),
      await inbox.tries("PUT /box?policy", policy()),
      await inbox.tries("PUT /box/secret?acl", undefined, PUBLIC),
      await inbox.tries("DELETE /box?publicAccessBlock"),
    ]).toEqual(["200", DENIED, DENIED, DENIED]);
    await eu.ask("PUT /box?policy", policy());
    for (const path of ["/box", "/box/k"]) await eu.ask(`PUT ${path}?acl`, undefined, PUBLIC);
    expect([await inbox.tries("GET /box/k"), await inbox.tries("GET /box/secret")]).toEqual(["200", DENIED]);
    const lines = await (await c.request("eu", { method: "GET", path: "/v1/export?bucket=box" })).text();
    const body = lines.replaceAll('"bucket":"box"', '"bucket":"twin"');
    await (
      await c.request("eu", {
        method: "POST",
        path: "/v1/import",
        headers: { "content-type": "application/x-ndjson" },
        body,
      })
    ).text();
    expect([await eu.tries("GET /twin/k"), await seen("/twin", "/twin/k", "/twin/open/a")]).toEqual([
      "200",
      [403, 403, 403],
    ]);
  }));
