import { describe, expect, test } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { makeNode, type Node } from "./harness.ts";
import { agreed, body, refused } from "./life.ts";

/** It runs a version now that knows the levels up to `max`, and says so, as each does at its start. */
async function upgraded(node: Node, id: string, max: number): Promise<void> {
  const { addresses, weight, zone, instance } = present(node.plane.state?.members.get(id), `${id} is a member`);
  const said = { addresses, weight, zone, instance: instance ?? "1".repeat(32), protocol: { min: 1, max } };
  await agreed(node, { kind: "update-member", member: id, ...said });
}

/** What nodes of this version know, and a cluster of theirs begins with. */
const NOW = LEVEL_KNOWN;
const FINALIZE = "/cluster/upgrade/finalize";

describe("an upgrade", () => {
  test("shows who is behind until nobody is; then the level rises to what all know, once", async () => {
    const node = makeNode();
    const first = { featureLevel: NOW, knownToAll: NOW, knownToSome: NOW, obstacles: [] };
    expect(await node.json("GET", "/cluster/upgrade")).toMatchObject({ ...first, version: 1 });
    expect(await refused(node, "POST", FINALIZE)).toEqual([409, "bad-level"]);

    await upgraded(node, "eu-1", NOW + 2);
    node.gossip.set("us-1", "dead");
    expect(await node.json("GET", "/cluster/upgrade")).toEqual({
      version: 3,
      featureLevel: NOW,
      knownToAll: NOW,
      knownToSome: NOW + 2,
      obstacles: [{ slug: "protocol-mismatch", node: "us-1", message: expect.stringMatching(/^us-1 .*upgrade it/) }],
      nodes: [
        { id: "eu-1", region: "eu", state: "alive", version: "0.1.0", protocol: { min: 1, max: NOW + 2 } },
        { id: "us-1", region: "us", state: "dead", version: null, protocol: { min: 1, max: NOW } },
      ],
    });
    expect(await refused(node, "POST", FINALIZE)).toEqual([409, "protocol-mismatch"]);
    expect((await node.json("POST", FINALIZE)).detail).toContain("upgrade us-1");

    await upgraded(node, "us-1", NOW + 1);
    expect(await node.json("POST", FINALIZE, { cluster: "test" })).toEqual({ featureLevel: NOW + 1, version: 7 });
    expect(node.plane.state?.featureLevel).toBe(NOW + 1);
    // The next one: us-1 is behind again.
    expect(await node.json("GET", "/cluster/upgrade")).toMatchObject({
      featureLevel: NOW + 1,
      knownToAll: NOW + 1,
      obstacles: [{ node: "us-1" }],
    });
    expect(await refused(node, "POST", FINALIZE, { level: NOW + 1 })).toEqual([409, "bad-level"]);
  });

  test("to a level that is named; a dry run says what speaks against it, and changes nothing", async () => {
    const node = makeNode();
    for (const id of ["eu-1", "us-1"]) await upgraded(node, id, NOW + 2);
    const before = node.plane.hash;
    const dry = { dryRun: true, featureLevel: NOW + 2, possible: true, obstacles: [] };
    expect(await node.json("POST", `${FINALIZE}?dryRun`)).toEqual(dry);
    expect(await node.json("POST", `${FINALIZE}?dryRun`, { level: NOW + 3 })).toMatchObject({
      possible: false,
      obstacles: [{ slug: "protocol-mismatch", message: expect.stringContaining("eu-1, us-1") }],
    });
    expect(node.plane.hash).toBe(before);
    expect(await node.json("POST", FINALIZE, { level: NOW + 1 })).toMatchObject({ featureLevel: NOW + 1 });
  });

  test.each<[string, unknown, number, string]>([
    ["of another cluster", { cluster: "other" }, 409, "wrong-cluster"],
    ["to a level that nobody knows", { level: NOW + 6 }, 409, "protocol-mismatch"],
    ["to no level", { level: 0 }, 400, "bad-finalize"],
  ])("%s is refused, and nothing changes", async (_name, data, status, slug) => {
    expect(await refused(makeNode(), "POST", FINALIZE, data)).toEqual([status, slug]);
  });

  test("is finalized where the leader is, and on the version that If-Match names", async () => {
    const node = makeNode();
    for (const id of ["eu-1", "us-1"]) await upgraded(node, id, NOW + 1);
    const late = body({}, { "if-match": '"1"' });
    for (const path of [FINALIZE, `${FINALIZE}?dryRun`]) expect((await node.call("POST", path, late)).status).toBe(412);
    node.plane.lead("us-1");
    const moved = await node.call("POST", FINALIZE, body({}, { "starling-forward": "no" }));
    expect([moved.status, moved.headers.get("location")]).toEqual([307, `http://127.0.0.1:7011${FINALIZE}`]);
    node.plane.lead(null);
    expect(await refused(node, "POST", FINALIZE)).toEqual([503, "no-leader"]);
  });
});
