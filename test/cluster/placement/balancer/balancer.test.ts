import { expect, it } from "vitest";
import type { RaftStatus } from "../../../../src/cluster/control-plane/api.ts";
import { Balancer, REST_MS } from "../../../../src/cluster/placement/balancer/balancer.ts";
import type { NodeReport } from "../../../../src/cluster/placement/load/reports.ts";
import type { Kind } from "../../../../src/core/metadata/commands.ts";
import { parseNodeId, parseRegion } from "../../../../src/kernel/ids.ts";
import { settingsOf } from "../../../runtime/config/settings-of.ts";
import { SimKernel, type SimNode } from "../../../sim/env.ts";
import { MINUTE_MS, specs, Table } from "./table.ts";

// The steward's waiting times, with a table in place of a cluster.

class Bench {
  readonly kernel = new SimKernel({ seed: 1 });
  readonly node: SimNode = this.kernel.makeEnv({ name: "eu4", region: "eu" });
  readonly t = new Table(specs("eu", 4));
  /** When each silent node was heard last (monotonic ms). */
  readonly silent = new Map<string, number>();
  readonly settings = { ...settingsOf() };
  timers = 0;
  #role = "follower";
  #onChange = (): void => {};

  constructor() {
    const { t, silent } = this;
    const { clock, timers } = this.node.env;
    const after: typeof timers.after = (ms, call) => {
      this.timers++;
      return timers.after(ms, call);
    };
    const of = (node: string) => ({ ...t.facts.reports.of(node), atMs: silent.get(node) ?? 0 }) as NodeReport;
    new Balancer({
      env: { ...this.node.env, timers: { ...timers, after } },
      config: {
        node: { id: parseNodeId("eu4"), region: parseRegion("eu"), zone: "", dataDir: "" },
        settings: this.settings,
      },
      plane: {
        get state() {
          return t.state;
        },
        status: () => ({ role: this.#role }) as RaftStatus,
        onChange: (listener) => {
          this.#onChange = listener;
          return () => {};
        },
        propose: async ({ kind, ...fields }) => ({ ok: true, version: this.do(kind, fields).state.version }),
        lastSeenAtMs: (node) => clock.wallMs() - clock.monotonicMs() + (silent.get(node) ?? 0),
      },
      reports: { of, freshOf: (node) => (silent.has(node) ? undefined : of(node)), everyMs: 5_000 },
      isAlive: (node) => !silent.has(node),
      onFailure: (reason) => expect.fail(reason),
    });
  }

  do(kind: Kind, fields: object): Table {
    this.t.do(kind, fields as never);
    this.#onChange();
    return this.t;
  }

  become(role: "leader" | "follower"): void {
    this.#role = role;
    this.#onChange();
  }

  silence(node: string): void {
    this.silent.set(node, this.node.env.clock.monotonicMs());
  }

  minutes(count: number): Promise<void> {
    return this.kernel.runFor(count * MINUTE_MS);
  }
}

function leading(): Bench {
  const bench = new Bench();
  bench.t.home("a", { eu: 3 }, 1);
  bench.become("leader");
  return bench;
}

it("only the leader of a cluster with homes has a timer", async () => {
  const bench = new Bench();
  bench.become("leader");
  bench.become("follower");
  bench.t.home("a", { eu: 3 }, 1);
  bench.become("follower");
  await bench.minutes(1);
  expect(bench.timers).toBe(0);
});

it("a holder is given up after 30 minutes of silence in one piece", async () => {
  const bench = leading();
  bench.silence("eu1");
  await bench.minutes(29);
  bench.silence("eu1");
  await bench.minutes(29);
  expect(bench.t.count("eu1")).toBe(1);
  await bench.minutes(2);
  expect([bench.t.count("eu1"), bench.t.count("eu4")]).toEqual([0, 1]);
});

it.each(["was no leader", "stood still"])("silence doesn't count while this node %s", async (how) => {
  const bench = leading();
  bench.silence("eu1");
  if (how === "stood still") bench.node.stall(60 * MINUTE_MS);
  else bench.become("follower");
  await bench.minutes(60);
  bench.become("leader");
  await bench.minutes(29);
  expect(bench.t.count("eu1")).toBe(1);
  await bench.minutes(2);
  expect(bench.t.count("eu1")).toBe(0);
});

it.each([
  ["cancel", 1],
  ["pause", 0],
] as const)("ten minutes after a %s, %i transfers of a drain begin", async (what, begun) => {
  const bench = leading();
  bench.do("rebalance", { order: { what } });
  bench.do("drain", { member: "eu1" });
  await bench.kernel.runFor(REST_MS - 1_000);
  expect(bench.t.count("eu4")).toBe(0);
  await bench.minutes(1);
  expect(bench.t.count("eu4")).toBe(begun);
});

it("load moves a shard only with homes.balance_load, and only after five minutes", async () => {
  const bench = new Bench();
  const { holds } = bench.t.home("a", { eu: 1 }, 8);
  bench.t.loadOf = ({ index }) => (holds[index]?.includes("eu1") ? 300 : 0);
  const changes = (): unknown[] => bench.t.shards.flatMap(([, { change }]) => change ?? []);
  bench.become("leader");
  await bench.minutes(7);
  bench.settings["homes.balance_load"] = true;
  await bench.minutes(4);
  expect(changes()).toEqual([]);
  await bench.minutes(8);
  expect(changes()).toMatchObject([{ kind: "coming", instead: "eu1", cause: "load" }]);
});
