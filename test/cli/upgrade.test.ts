import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { levelsText, misplacedOf, outagesOf, outageText, whyNotRolling } from "../../src/cli/upgrade/upgrade-plan.ts";

describe("shards that lose their only holder", () => {
  const shards = [
    { shard: "eu.1", holds: ["eu1", "eu2"] },
    { shard: "solo.1", holds: ["us1"] },
    { shard: "solo.2", holds: ["us2"] },
    { shard: "solo.3", holds: ["us1"] },
  ];

  it("are named for each node that gets its turn", () => {
    expect(outagesOf([{ id: "eu1" }, { id: "us1" }], shards)).toEqual([{ node: "us1", shards: ["solo.1", "solo.3"] }]);
  });

  it("are counted where a sentence can't name them all", () => {
    const many = Array.from({ length: 256 }, (_, i) => `solo.${i + 1}`);
    expect(outageText({ node: "us1", shards: many })).toMatch(
      /^us1 is the only holder of solo\.1, .*\.16 and 240 more:/,
    );
  });
});

it("a member that runs in another region than the agreed one is an obstacle to an upgrade", () => {
  const said = [expect.stringContaining('n1 has node.region = "us", but the cluster has it in eu')];
  const agreed = { id: "n1", region: "eu" };
  expect(misplacedOf([{ ...agreed, configuredRegion: "us" }])).toEqual(said);
  expect(misplacedOf([agreed])).toEqual([]);
});

it("a rolling upgrade is refused below the base level, with the way to get there", () => {
  const why = (featureLevel: number, knownToAll: number) => whyNotRolling({ featureLevel, knownToAll, obstacles: [] });
  expect(why(5, 5)).toContain("stop all nodes");
  expect(why(5, 6)).toContain("`starling upgrade finalize` first");
  expect(why(6, 6)).toBeNull();
});

it.each([
  [7, [], "`starling upgrade finalize` raises the cluster to it"],
  [6, [], "nothing to finalize"],
  [
    6,
    [{ node: "eu2", slug: "protocol-mismatch", message: "eu2 knows level 6" }],
    "`starling upgrade finalize` would be refused",
  ],
])("at level 6, with level %i known to all and the obstacles %j: %s", (knownToAll, obstacles, said) => {
  expect(levelsText({ featureLevel: 6, knownToAll, obstacles })).toContain(said);
});

describe("a node of an earlier release", () => {
  let server: Server;
  let problem = { status: 0, type: "", detail: "" };
  beforeAll(async () => {
    server = createServer((_, outgoing) =>
      outgoing.writeHead(problem.status).end(JSON.stringify({ title: "Refused", ...problem })),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
  });
  afterAll(() => {
    server.closeAllConnections();
    server.close();
  });

  it.each([
    [404, "not-found", "there is no such call: see /openapi.json", true],
    [405, "method-not-allowed", "this takes GET, HEAD", true],
    [400, "unknown-parameter", '"dryRun" is no parameter of this call; it has none', true],
    [404, "not-found", 'no node "eu9" here: see GET /cluster/nodes', false],
  ])("that answers %i %s (%s) is said to need the upgrade: %s", async (status, type, detail, isOld) => {
    problem = { status, type, detail };
    const client = new NodeClient(`127.0.0.1:${(server.address() as AddressInfo).port}`);
    const message = await client.get("/cluster/homes").then(
      () => "",
      (error: Error) => error.message,
    );
    expect(message).toContain(detail);
    expect(message.includes(`${client.url} runs an earlier release than this command, and needs the upgrade`)).toBe(
      isOld,
    );
  });
});
