import { describe, expect, test } from "vitest";
import { type ClusterObservation, ReadinessCheck } from "../../src/cli/cluster/readiness.ts";
import type { NodeView } from "../../src/cli/framework/node-discovery.ts";

const at = (second: number): string => new Date(1_700_000_000_000 + 1_000 * second).toISOString();

function nodeView(id: string, more: Partial<NodeView> = {}): NodeView {
  return {
    id,
    region: "eu",
    zone: null,
    state: "alive",
    owner: true,
    role: "voter",
    memberState: "active",
    addresses: { client: null, gossip: null, peer: null },
    incarnation: 1,
    actor: null,
    since: null,
    rttMs: 1,
    estimatedRttMs: 1,
    phi: 0,
    accusers: [],
    version: "1",
    lag: { link: "up", to: 0, from: 0 },
    condition: { asOf: at(10), ready: true, disk: "ample", behindEntries: 0, checks: [] },
    afterDrain: null,
    joinedAt: null,
    directLoss: null,
    ...more,
  };
}

const { lag: _lag, condition: _condition, ...self } = nodeView("eu", { self: true });
const look = (us: Partial<NodeView>, since: string | undefined = at(9)): ClusterObservation => ({
  nodes: [self, nodeView("us", us)],
  linkedSince: new Map([["us", since]]),
});
const lag = (to: number, from = 0, link = "up"): NonNullable<NodeView["lag"]> => ({ link, to, from });
const condition = (more: Partial<NonNullable<NodeView["condition"]>>): NonNullable<NodeView["condition"]> => ({
  asOf: at(10),
  ready: true,
  disk: "ample",
  behindEntries: 0,
  checks: [],
  ...more,
});

describe("a node that is waited for", () => {
  test("is complete when it is alive, linked, and nothing is to come or to go", () => {
    expect(new ReadinessCheck("us").check(look({}), 0)).toBeNull();
    expect(new ReadinessCheck("eu").check(look({}), 0)).toBeNull();
  });

  test.each<[string, Partial<NodeView>, RegExp]>([
    ["dead", { state: "dead" }, /reports it as dead/],
    ["not linked", { lag: lag(0, 0, "connecting") }, /link to it is connecting/],
    [
      "joining",
      { memberState: "joining", condition: condition({ behindEntries: 5 }) },
      /joining, and is missing 5 entries/,
    ],
    ["behind", { lag: lag(1_200) }, /1,200 entries to receive, and 0 to send/],
    ["lacking what a third node has", { condition: condition({ behindEntries: 7 }) }, /7 entries to receive/],
    ["one that has writes of its own", { lag: lag(0, 3) }, /3 to send/],
    ["not ready", { condition: condition({ ready: false }) }, /not ready/],
    ["silent since its link came up", { condition: condition({ asOf: at(8) }) }, /not reported/],
  ])("isn't, while it is %s", (_, us, missing) => {
    expect(new ReadinessCheck("us").check(look(us), 0)).toMatch(missing);
  });

  test("isn't, while nobody knows it, or while it reaches nobody", () => {
    expect(new ReadinessCheck("ap").check(look({}), 0)).toMatch(/doesn't know it/);
    expect(new ReadinessCheck("eu").check(look({ state: "dead" }), 0)).toMatch(/reaches no other/);
    expect(new ReadinessCheck("eu").check(look({ lag: lag(0, 0, "down") }), 0)).toMatch(/no link to us/);
    expect(new ReadinessCheck("eu").check(look({ lag: lag(3, 4) }), 0)).toMatch(/4 entries .* 3 to send/);
  });

  test("is complete while clients write, though some entries are always on their way; not if these are always the same", () => {
    const busy = new ReadinessCheck("us");
    for (let second = 0; second < 2; second++)
      expect(busy.check(look({ lag: lag(40 + second) }), 1_000 * second)).not.toBeNull();
    expect(busy.check(look({ lag: lag(44) }), 2_000)).toBeNull();
    const stuck = new ReadinessCheck("us");
    for (let second = 0; second < 60; second++)
      expect(stuck.check(look({ lag: lag(40) }), 1_000 * second)).not.toBeNull();
    const many = new ReadinessCheck("us");
    for (let second = 0; second < 60; second++)
      expect(many.check(look({ lag: lag(5_000 + second) }), 1_000 * second)).not.toBeNull();
  });

  test.each([
    ["sends no report", look({ condition: null })],
    ["has sent no report since its link came up", look({}, at(11))],
    ["has lost its link between the two queries", { ...look({}), linkedSince: new Map<string, string>() }],
  ])("never becomes complete while it %s", (_, observation) => {
    const silent = new ReadinessCheck("us");
    for (let second = 0; second < 60; second++)
      expect(silent.check(observation, 1_000 * second)).toMatch(/not reported/);
  });
});

test("a follower is complete only by a report that came while somebody waited", () => {
  const check = new ReadinessCheck("edge");
  const look = (asOf: string, behindEntries: number, digest = "a") =>
    check.checkFollower({
      linked: true,
      condition: { asOf, ready: true, checks: [], behindEntries, digest },
    } as never);
  expect([look("1", 0), look("1", 0)]).toEqual(Array(2).fill("its next report has not arrived yet"));
  expect(look("2", 3)).toContain("3 entries to receive");
  expect(look("3", 5_000, "b")).toContain("5,000 entries");
  expect([look("4", 3, "c"), look("5", 0, "c")]).toEqual([null, null]);
});

test("a node isn't complete while the files of its objects are missing", () => {
  const checks = [{ name: "objects", detail: "3 objects" }];
  expect(new ReadinessCheck("us").check(look({ condition: condition({ checks }) }), 0)).toMatch(/files are incomplete/);
  const nodes = [{ ...self, objectsMissingFiles: 3 }, nodeView("us")];
  expect(new ReadinessCheck("eu").check({ ...look({}), nodes }, 0)).toMatch(/files of 3 objects/);
});
