import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { HomeSettings } from "../../../src/core/metadata/homes.ts";
import { holdersTag } from "../../../src/core/metadata/quorum-overlap.ts";
import type { Decision } from "../../../src/core/metadata/raft-roles.ts";
import { autopilotSchema } from "../../../src/core/metadata/schemas.ts";
import { Cluster, nodeNamed } from "./cluster.ts";
import { GroupEnv } from "./group-env.ts";

// Members that are dead for days: autopilot removes them if the cluster wants that.

const DAY_MS = 86_400_000;
const SETTINGS = { on: true, deadAfterMs: 60_000, stabiliseMs: 10_000, votersMax: 3 } as const;

/** @param regions of n1, n2, …: the first three found the cluster, the others join it */
function env(regions: readonly string[], removeAfterMs: number | null = 7 * DAY_MS): GroupEnv {
  const cluster = new Cluster(...regions.slice(0, 3));
  for (const [i, region] of regions.slice(3).entries())
    cluster.join(nodeNamed(`n${i + 4}`, region)).ok("activate", { member: `n${i + 4}` });
  cluster.ok("set-autopilot", { settings: { ...SETTINGS, ...(removeAfterMs !== null && { removeAfterMs }) } });
  return new GroupEnv(cluster).settle();
}

function later(some: GroupEnv, days: number): GroupEnv {
  some.nowMs += days * DAY_MS;
  return some.settle();
}

const membersOf = ({ cluster }: GroupEnv): string[] => [...cluster.state.members.keys()].sort();
const whyOf = ({ decisions }: GroupEnv): string | undefined => decisions.at(-1)?.why;
const isRemoval = (decision: Decision): boolean => decision.kind === "command" && decision.command.kind === "remove";

const FIVE = ["eu", "us", "ap", "eu", "us"] as const;

describe("a member that is silent for days", () => {
  it("is removed after the agreed time, and autopilot says what it waits for", () => {
    const some = env(FIVE);
    some.kill("n5");
    later(some, 5);
    expect(whyOf(some)).toBe("n5 has been silent for 5 days, and is removed after 7 days");
    later(some, 3);
    expect(membersOf(some)).toEqual(["n1", "n2", "n3", "n4"]);
    expect(some.decisions.filter(isRemoval).map(({ why }) => why)).toEqual([
      "n5 has been silent for 8 days: it is removed",
    ]);
    expect(some.cluster.state.removed.ids.get("n5")).toMatchObject({ how: "removed", by: "autopilot" });
  });

  it("stays while the other holders of one of its shards may lack writes that were confirmed at w=quorum", () => {
    const some = env(["eu", "eu", "eu", "eu", "eu"]);
    const regions = [{ region: "eu", copies: 3 }];
    const settings: HomeSettings = { buckets: ["b"], regions, shards: 1, outside: "send-on", together: null };
    some.cluster.ok("set-home", { home: "eu", settings, holders: [["n3", "n4", "n5"]] });
    for (const id of ["n4", "n5"]) some.kill(id);
    later(some, 8);
    expect([membersOf(some).length, whyOf(some)]).toEqual([5, expect.stringContaining("confirmed at w=quorum")]);
    some.dead.delete("n4");
    expect(membersOf(later(some, 1))).toEqual(["n1", "n2", "n3", "n4"]);
  });

  it("stays until the other holder of its shard reports that it has synced since the last loss", () => {
    const some = env(["eu", "eu", "eu", "eu", "eu"]);
    const regions = [{ region: "eu", copies: 2 }];
    const settings: HomeSettings = { buckets: ["b"], regions, shards: 1, outside: "send-on", together: null };
    some.cluster.ok("set-home", { home: "eu", settings, holders: [["n4", "n5"]] });
    some.kill("n5");
    let syncedAmong = ["n3", "n4", "n5"];
    const situation = some.situation.bind(some);
    some.situation = (hearsay) => ({ ...situation(hearsay), syncedAmong: () => holdersTag(syncedAmong) });
    expect(membersOf(later(some, 8))).toContain("n5");
    syncedAmong = ["n4", "n5"];
    expect(membersOf(later(some, 1))).not.toContain("n5");
  });

  it("stays where nobody asked for that", () => {
    const some = env(FIVE, null);
    some.kill("n5");
    expect(membersOf(later(some, 300))).toContain("n5");
  });

  it("first gives its vote to another one", () => {
    const some = env(FIVE);
    some.kill("n2");
    expect(membersOf(later(some, 8))).toEqual(["n1", "n3", "n4", "n5"]);
    expect(some.voters).toEqual(["n1", "n3", "n5"]);
  });

  it("stays while nobody else in its region is heard: that may be a cut", () => {
    const some = env(["eu", "us", "ap", "eu", "us", "ap"]);
    some.kill("n3").kill("n6");
    later(some, 30);
    expect(whyOf(some)).toMatch(/has been silent for 30 days, but isn't removed: no member in region ap is reachable/);
    some.dead.delete("n6");
    expect(membersOf(later(some, 1))).toEqual(["n1", "n2", "n4", "n5", "n6"]);
  });

  it("stays while its copy is needed, and in maintenance", () => {
    const few = env(["eu", "eu", "eu"]);
    few.kill("n3");
    // A voter that nobody can replace is the first thing to say.
    expect(membersOf(later(few, 30))).toEqual(["n1", "n2", "n3"]);
    const four = env(["eu", "eu", "eu", "eu", "eu"]);
    four.kill("n4").kill("n5");
    expect(membersOf(later(four, 30))).toEqual(["n1", "n2", "n3"]);
    const cared = env(FIVE);
    cared.cluster.ok("maintenance", { member: "n5", on: true });
    cared.kill("n5");
    expect(membersOf(later(cared, 30))).toContain("n5");
  });

  it("is optional, and waits at least a week", () => {
    expect(autopilotSchema.safeParse(SETTINGS).success).toBe(true);
    expect(autopilotSchema.safeParse({ ...SETTINGS, removeAfterMs: 7 * DAY_MS - 1 }).success).toBe(false);
  });
});

describe("whoever dies, and for however long", () => {
  it("nobody living is removed, and nobody at all while a region, a majority or too many copies are gone", async () => {
    let removals = 0;
    const region = fc.constantFrom("eu", "us", "ap");
    const death = fc.record({ who: fc.nat(8), days: fc.constantFrom(0, 3, 10) });
    const plan = fc.record({
      regions: fc.array(region, { minLength: 3, maxLength: 9 }),
      deaths: fc.array(death, { maxLength: 6 }),
      heals: fc.array(fc.nat(8), { maxLength: 2 }),
    });
    await fc.assert(
      fc.property(plan, ({ regions, deaths, heals }) => {
        const some = env(regions);
        const check = (): void => {
          const { members } = some.cluster.state;
          const ids = [...members.keys()];
          const living = ids.filter((id) => some.isAlive(id));
          const decision = some.step();
          if (decision.kind !== "command" || decision.command.kind !== "remove") return;
          removals += 1;
          expect(some.isAlive(decision.command.member)).toBe(false);
          expect(2 * living.length).toBeGreaterThan(ids.length);
          expect(living.length).toBeGreaterThanOrEqual(Math.min(3, ids.length));
          const places = (of: readonly string[]): Set<string | undefined> =>
            new Set(of.map((id) => members.get(id)?.region));
          expect(places(living)).toEqual(places(ids));
        };
        for (const { who, days } of deaths) {
          const id = `n${1 + (who % regions.length)}`;
          const others = some.voters.filter((voter) => voter !== id && some.isAlive(voter));
          if (id !== some.leader && 2 * others.length > some.voters.length) some.kill(id);
          some.nowMs += days * DAY_MS;
          for (let i = 0; i < 25; i++) check();
        }
        for (const who of heals) some.dead.delete(`n${1 + (who % regions.length)}`);
        for (let i = 0; i < 30; i++) check();
      }),
      { numRuns: Number(process.env.LAW_RUNS ?? 60) },
    );
    expect(removals).toBeGreaterThan(10);
  });
});
