import { expect, test } from "vitest";
import { withCurrentMembers } from "../../src/client/legacy/problem-members.ts";
import { realNode } from "../api/http/real-node.ts";

// The client decides by the members of a problem. For nodes of earlier releases, it derives them from the detail.

const BELOW = "the counter is at 3, and must not go below 0";
const UNHEARD = `${BELOW}; the rest is held by eu 3 until all nodes have heard of it`;

test.each([
  ["out-of-bounds", UNHEARD, { waitsForReplication: true }],
  ["out-of-bounds", `${BELOW}; the rest is held by us 3 (out of reach)`, { waitsForReplication: false }],
  ["not-found", "there is no such call: see /openapi.json", { because: "unknown-route" }],
  ["not-found", "there is no such node", {}],
  ["forbidden", "nothing was written, for item 12 (shop/a (b)) was refused: no rights", { itemDetail: "no rights" }],
  ["bad-sql", "no such table: products", { because: "unknown-table" }],
  ["bad-item", 'edits: Unrecognized key: "retryAgeMs"', { because: "unknown-retry-age" }],
  ["invalid-record", "field retryAgeMs is not allowed", {}],
])("an earlier node's %s with the detail '%s' gets its members", (type, detail, members) => {
  expect(withCurrentMembers({ type, detail })).toEqual({ type, detail, ...members });
});

test("a member that the node has sent wins over the detail, which may quote a user's key", () => {
  const problem = { type: "out-of-bounds", detail: UNHEARD, waitsForReplication: false };
  expect(withCurrentMembers(problem)).toEqual(problem);
});

test("a node marks an unknown route with a member, and with the phrase that released clients look for", async () => {
  const node = await realNode();
  const { type, detail, because } = (await (await node.call("GET", "/v1/nothing")).json()) as Record<string, unknown>;
  expect([because, withCurrentMembers({ type, detail }).because]).toEqual(["unknown-route", "unknown-route"]);
});
