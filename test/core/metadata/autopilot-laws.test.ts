import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { type Decision, faultToleranceOf, type Situation } from "../../../src/core/metadata/raft-roles.ts";
import { votersFor, votersWanted } from "../../../src/core/metadata/state.ts";
import { present } from "../../../src/kernel/assert.ts";
import { Cluster, nodeNamed } from "./cluster.ts";
import { GroupEnv } from "./group-env.ts";

// What autopilot promises, over random groups (the comment at its head).

/** For campaigns: LAW_RUNS=10000. */
const LONG = { timeout: 900_000 };
const REGIONS = ["eu", "us", "ap"] as const;
const hearsay = fc.record({ isAlive: fc.boolean(), ageMs: fc.constantFrom(0, 5_000, 30_000, 100_000, 1_000_000) });
const plan = fc.record({
  founders: fc.array(fc.constantFrom(...REGIONS), { minLength: 1, maxLength: 5 }),
  joiners: fc.array(fc.constantFrom(...REGIONS), { maxLength: 4 }),
  votersMax: fc.constantFrom(3 as const, 5 as const),
  /** Picks who dies, and when; refused where it would truly cost the majority. */
  deaths: fc.array(fc.record({ at: fc.nat(150), who: fc.nat(8) }), { maxLength: 4 }),
  orders: fc.array(
    fc.record({ at: fc.nat(150), who: fc.nat(8), what: fc.constantFrom("drain", "remove", "maintenance", "replace") }),
    {
      maxLength: 3,
    },
  ),
  /** Who loses its log and claims a new one, and when. */
  losses: fc.array(fc.record({ at: fc.nat(150), who: fc.nat(8) }), { maxLength: 4 }),
  /** When the founders and joiners claim their first logs; n1 has one from the start. */
  claims: fc.array(fc.nat(60), { minLength: 9, maxLength: 9 }),
  lies: fc.array(fc.array(hearsay, { minLength: 9, maxLength: 9 }), { minLength: 1, maxLength: 6, size: "max" }),
});
type Plan = typeof plan extends fc.Arbitrary<infer P> ? P : never;

function planned({ founders, joiners, votersMax: max }: Plan): GroupEnv {
  const cluster = new Cluster().found(...founders).ok("set-placement", { minOwners: 1 });
  cluster.ok("set-autopilot", { settings: { ...cluster.state.autopilot, votersMax: max } });
  for (const [i, region] of joiners.entries()) cluster.joinUnclaimed(nodeNamed(`n${founders.length + i + 1}`, region));
  return new GroupEnv(cluster);
}

const hasMajority = (env: GroupEnv): boolean => {
  const { incoming, outgoing } = env.configuration;
  return [incoming, outgoing].every(
    (half) => half.size === 0 || 2 * [...half].filter((id) => env.isAlive(id) && env.isWhole(id)).length > half.size,
  );
};

/** By an empty node of the same id. */
function replace(env: GroupEnv, id: string): void {
  const { state } = env.cluster;
  if (!state.members.has(id) || id === env.leader || env.dead.has(id) || votersWanted(state).length === 1) return;
  env.kill(id);
  if (hasMajority(env) && state.members.size > 1) {
    env.cluster.joinUnclaimed(nodeNamed(id, env.cluster.memberOf(id).region), { replace: { id, heardAtMs: 0 } });
    // At once, or later (`claims`).
    if (env.nowMs % 2_000 === 0) env.cluster.claim(id, env.nowMs);
  }
  env.dead.delete(id);
}

/** One death or order, unless the truth says that it would end the group: machines do not lie to operators here. */
function disturb(env: GroupEnv, { deaths, orders, losses, claims }: Plan, at: number): void {
  const ids = [...env.cluster.state.members.keys()].sort();
  for (const [i, id] of ids.entries())
    if (at >= (claims[i] ?? 0) && env.cluster.memberOf(id).instance === null) env.cluster.claim(id, 1 + at);
  for (const { who } of losses.filter((one) => one.at === at)) {
    const id = ids[who % ids.length] ?? "";
    const others = env.voters.filter((other) => other !== id && env.isAlive(other) && env.isWhole(other)).length;
    const isOut = !env.voters.includes(id);
    if (env.isAlive(id) && (isOut || 2 * others > env.voters.length)) env.lose(id, 1_000 + at);
  }
  for (const { who } of deaths.filter((one) => one.at === at)) {
    const id = ids[who % ids.length] ?? "";
    if (id === env.leader || env.dead.has(id)) continue;
    env.kill(id);
    if (!hasMajority(env)) env.dead.delete(id);
  }
  for (const { who, what } of orders.filter((one) => one.at === at)) {
    const id = ids[who % ids.length] ?? "";
    if (what === "drain") env.cluster.try("drain", { member: id });
    else if (what === "replace") replace(env, id);
    else if (what === "remove") env.cluster.try("remove", { member: id, cluster: "birds" });
    else env.cluster.try("maintenance", { member: id, on: true });
  }
}

/** Who has no log, or whom the group still has from before it lost its role, comes in no way. */
function checkLogs({ state, group }: Situation, decision: Decision): void {
  const { incoming, learners } = group.configuration;
  const comes = decision.kind === "command" && decision.command.kind !== "demote" ? [decision.command.member] : [];
  if (decision.kind === "group")
    comes.push(...decision.change.changes.filter(({ kind }) => kind !== "remove").map(({ id }) => id));
  for (const id of comes) {
    const { role, instance } = present(state.members.get(id), "a member comes");
    expect(instance, decision.why).not.toBeNull();
    if (decision.kind === "command" && decision.command.kind === "promote")
      expect(role === "none" && (incoming.has(id) || learners.has(id)), decision.why).toBe(false);
    if (decision.kind === "group") expect(role, decision.why).not.toBe("none");
  }
}

/** Whoever would take part in the group, by its role and its log, has the log that the group took in. */
function checkSeats(env: GroupEnv): void {
  const { incoming, outgoing, learners } = env.configuration;
  for (const id of new Set([...incoming, ...outgoing, ...learners])) {
    const member = env.cluster.state.members.get(id);
    if (member && member.role !== "none" && member.instance !== null) expect(env.isWhole(id), id).toBe(true);
  }
}

/** What is promised of one advice (autopilot.ts). */
function check(situation: Situation, decision: Decision): void {
  checkLogs(situation, decision);
  const { state, group, nowMs } = situation;
  const now = [...group.configuration.incoming];
  if (decision.kind === "group") {
    const { changes } = decision.change;
    const comes = changes.filter(({ kind }) => kind === "voter").map(({ id }) => id);
    const after = [...now.filter((id) => !changes.some((change) => change.id === id)), ...comes];
    expect(now.filter((id) => !after.includes(id)).length).toBeLessThanOrEqual(1);
    if (comes.length === 0 && after.length === now.length) return;
    expect(faultToleranceOf(group, now, nowMs)).toBeGreaterThanOrEqual(0);
    expect(faultToleranceOf(group, after, nowMs)).toBeGreaterThanOrEqual(0);
  }
  if (decision.kind !== "command" || !state.autopilot.on) return;
  const { member, ...rest } = decision.command;
  const goes = rest.kind === "promote" ? rest.instead : rest.kind === "demote" ? member : null;
  const comes = rest.kind === "promote" && rest.to === "voter" ? [member] : [];
  const after = [...now.filter((id) => id !== goes), ...comes];
  const nodes = [...state.members.values()].filter((one) => one.state !== "draining").length;
  const enough = (votersFor(nodes, state.autopilot.votersMax) - 1) / 2;
  if (goes !== null || comes.length > 0)
    expect(faultToleranceOf(group, after, nowMs)).toBeGreaterThanOrEqual(
      Math.min(faultToleranceOf(group, now, nowMs), enough),
    );
  if (goes !== null && decision.why.includes("is dead")) {
    const heardAtMs = group.followers.get(goes)?.heardAtMs ?? group.leaderSinceMs;
    expect(nowMs - heardAtMs).toBeGreaterThanOrEqual(state.autopilot.deadAfterMs);
  }
}

describe("autopilot, whatever gossip says", () => {
  it("keeps a majority of voters that live, changes one at a time, and replaces nobody who answers", LONG, async () => {
    let [changes, repaired] = [0, 0];
    await fc.assert(
      fc.property(plan, (some) => {
        const env = planned(some);
        for (let at = 0; at < 150; at++) {
          disturb(env, some, at);
          const lies = some.lies[at % some.lies.length] ?? [];
          const ids = [...env.cluster.state.members.keys()].sort();
          const rumours = new Map(
            ids.map((id, i) => [id, { isAlive: lies[i]?.isAlive ?? true, sinceMs: env.nowMs - (lies[i]?.ageMs ?? 0) }]),
          );
          // As `step` does it, looked at from outside.
          checkSeats(env);
          const before = env.configuration;
          const lost = before.incoming.size - env.voters.filter((id) => env.isWhole(id)).length;
          const decision = env.step(rumours);
          if (decision.kind === "group") changes += 1;
          check({ ...env.lastSituation }, decision);
          checkSeats(env);
          expect(hasMajority(env), `${decision.kind}: ${decision.why}`).toBe(true);
          if (lost > 0 && env.voters.every((id) => env.isWhole(id))) repaired += 1;
          expect(before.incoming.size).toBeLessThanOrEqual(6);
        }
      }),
      { numRuns: Number(process.env.LAW_RUNS ?? 150) },
    );
    expect(changes).toBeGreaterThan(100);
    expect(repaired).toBeGreaterThan(20);
  });

  it("comes to rest, also when members are drained, removed and maintained meanwhile", LONG, async () => {
    await fc.assert(
      fc.property(plan, (some) => {
        const env = planned(some);
        for (let at = 0; at < 150; at++) {
          disturb(env, some, at);
          env.step();
        }
        env.settle(1_000);
        expect(hasMajority(env)).toBe(true);
      }),
      { numRuns: Number(process.env.LAW_RUNS ?? 60) },
    );
  });

  it(
    "comes to the right number of living voters, spread over the regions, once gossip tells the truth",
    LONG,
    async () => {
      await fc.assert(
        fc.property(plan, (some) => {
          const env = planned({ ...some, orders: [] });
          for (let at = 0; at < 150; at++) {
            disturb(env, { ...some, orders: [] }, at);
            env.step();
          }
          env.settle(1_000);
          const { state } = env.cluster;
          const living = [...state.members.keys()].filter((id) => env.isAlive(id));
          const target = votersFor(state.members.size, some.votersMax);
          expect(env.voters).toEqual(votersWanted(state));
          if (living.length < target) return;
          expect(env.voters.filter((id) => env.isAlive(id))).toHaveLength(target);
          const regions = new Set(living.map((id) => state.members.get(id)?.region)).size;
          expect(new Set(env.voters.map((id) => state.members.get(id)?.region)).size).toBe(Math.min(regions, target));
        }),
        { numRuns: Number(process.env.LAW_RUNS ?? 60) },
      );
    },
  );
});
