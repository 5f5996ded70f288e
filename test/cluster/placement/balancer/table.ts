import { initialPlacement } from "../../../../src/cluster/placement/balancer/initial-placement.ts";
import {
  type PlannerInputs,
  PRESENT,
  type ReportedNode,
  type ReportedShard,
} from "../../../../src/cluster/placement/balancer/inputs.ts";
import { type Plan, plan, requestedIn } from "../../../../src/cluster/placement/balancer/planner.ts";
import { schedule, stepsOf } from "../../../../src/cluster/placement/balancer/schedule.ts";
import { allShards, holdersOf, type Shard } from "../../../../src/cluster/placement/shard-map.ts";
import { apply } from "../../../../src/core/metadata/apply.ts";
import { decodeCommand, decodeState, encodeCommand, encodeState } from "../../../../src/core/metadata/codec.ts";
import type { Command, Kind } from "../../../../src/core/metadata/commands.ts";
import { type Holders, type HomeSettings, nodesOf, shardsByNode } from "../../../../src/core/metadata/homes.ts";
import { holdersTag, type SyncedAmong } from "../../../../src/core/metadata/quorum-overlap.ts";
import type { NewMember } from "../../../../src/core/metadata/schemas.ts";
import type { ControlState } from "../../../../src/core/metadata/state.ts";
import { present } from "../../../../src/kernel/assert.ts";
import { LEVEL_KNOWN } from "../../../../src/kernel/features.ts";
import { type Fields, FOUNDING, foundersOf, hashOfText } from "../../../core/metadata/cluster.ts";

export const GIB = 2 ** 30;
export const MINUTE_MS = 60_000;

export type Spec = Pick<NewMember, "id" | "region" | "zone" | "weight">;

/** `specs("eu", 4, 3)`: eu1 to eu4, in the zones z1, z2, z3 and z1. */
export function specs(region: string, count: number, zones = 0, weights: readonly number[] = [100]): Spec[] {
  return Array.from({ length: count }, (_, i) => ({
    id: `${region}${i + 1}`,
    region,
    zone: zones === 0 ? "" : `z${(i % zones) + 1}`,
    weight: weights[i % weights.length] ?? 100,
  }));
}

const memberOf = (spec: Spec): NewMember => ({
  ...spec,
  addresses: { client: null, gossip: null, peer: null },
  protocol: { min: 1, max: LEVEL_KNOWN },
});

/** The agreed state with its real commands, the planner, and nodes that only say what they are told to say. */
export class Table {
  #state: ControlState | null = null;
  bytesOf: (shard: Shard) => number = () => GIB;
  loadOf: (shard: Shard) => number = () => 0;
  /** The size of each disk that has a known one, and what else lies on it. */
  readonly disks = new Map<string, { readonly totalBytes: number; readonly otherBytes: number }>();
  readonly silentMs = new Map<string, number>();
  /** Bytes of all copies that have begun. */
  moved = 0;
  mostComing = 0;
  wallMs = 0;

  constructor(nodes: readonly Spec[]) {
    this.do("init", { ...FOUNDING, founders: foundersOf(...nodes.map(memberOf)) });
  }

  get state(): ControlState {
    return present(this.#state, "the cluster was founded");
  }

  /** Throws if the command is refused. */
  do<K extends Kind>(kind: K, fields: Fields<K>): this {
    const basis = this.#state?.version ?? 0;
    const envelope = {
      id: `command-${basis}`,
      basis,
      level: 1,
      by: "ada",
      atMs: this.wallMs,
      reason: null,
      ifVersion: null,
    };
    const command = decodeCommand(encodeCommand({ kind, ...envelope, ...fields } as unknown as Command));
    const { control, result } = apply({ state: this.#state, recent: { entries: [], floor: 0 } }, basis + 1, command);
    if (!result.ok) throw new Error(result.message);
    this.#state = control.state;
    return this;
  }

  home(home: string, regions: Readonly<Record<string, number | "all">>, shards = 16): this {
    const settings: HomeSettings = {
      buckets: [home],
      shards,
      outside: "send-on",
      together: null,
      regions: Object.entries(regions).map(([region, copies]) => ({ region, copies })),
    };
    const holders = this.state.homes.has(home) ? [] : initialPlacement(this.state, settings);
    return this.do("set-home", { home, settings, holders });
  }

  join(spec: Spec): this {
    const [token, hash] = [`token-of-${spec.id}`, hashOfText(spec.id)];
    this.do("token-create", { token, hash, uses: 1, region: null, expiresAtMs: this.wallMs + MINUTE_MS });
    this.do("join", { cluster: "birds", token, tokenHash: hash, member: memberOf(spec), replace: null });
    return this.do("activate", { member: spec.id });
  }

  get shards(): [Shard, Holders][] {
    return allShards(this.state).map((shard) => [shard, present(holdersOf(this.state, shard), "it is a shard")]);
  }

  get holds(): string[][] {
    return this.shards.map(([, { holds }]) => holds);
  }

  count(node: string): number {
    return shardsByNode(this.state).get(node) ?? 0;
  }

  bytesAt(node: string): number {
    return this.shards.reduce((sum, [shard, { holds }]) => sum + (holds.includes(node) ? this.bytesOf(shard) : 0), 0);
  }

  /** These holders are slow: after a loss, they have synced only when the shard has all its copies again. */
  #syncedAmong(shard: Shard, { holds }: Holders): SyncedAmong {
    const { regions } = present(this.state.homes.get(shard.home), "a shard has a home");
    const wanted = regions.reduce((sum, { copies }) => sum + (copies === "all" ? 1 : copies), 0);
    return holds.length >= wanted ? holdersTag(holds) : null;
  }

  get facts(): PlannerInputs {
    const held = new Map([...this.state.members.keys()].map((node) => [node, new Map<number, ReportedShard>()]));
    for (const [shard, holders] of this.shards)
      for (const node of nodesOf(holders)) {
        const isReady = holders.holds.includes(node);
        const bytes = isReady ? this.bytesOf(shard) : 0;
        const report = { bytes, reads: this.loadOf(shard), writes: 0, isReady, waits: null };
        held.get(node)?.set(shard.number, { ...report, syncedAmong: this.#syncedAmong(shard, holders) });
      }
    const of = (node: string): ReportedNode => {
      const [shards, disk] = [held.get(node) ?? new Map<number, ReportedShard>(), this.disks.get(node)];
      if (!disk) return { shards, freeBytes: null, totalBytes: null };
      const used = [...shards.values()].reduce((sum, { bytes }) => sum + bytes, disk.otherBytes);
      return { shards, freeBytes: disk.totalBytes - used, totalBytes: disk.totalBytes };
    };
    const presenceOf = (node: string) => {
      const silentMs = this.silentMs.get(node);
      return silentMs === undefined ? PRESENT : { silentMs, absentMs: silentMs };
    };
    return { state: this.state, reports: { of }, presenceOf, giveUpAfterMs: 30 * MINUTE_MS, wallMs: this.wallMs };
  }

  plan(isAsked = false): Plan {
    return plan(this.facts, isAsked);
  }

  rebalance(): this {
    return this.do("rebalance", { order: { what: "begin", asked: requestedIn(this.plan(true)) } });
  }

  /** One look of a steward that knows nothing of earlier looks. Returns false if there was nothing to do. */
  look(): boolean {
    const { facts } = this;
    const planned = plan(facts);
    const steps = stepsOf(planned, schedule(facts, planned));
    const { served, obsolete } = planned;
    if (steps.length > 0) this.do("change-holders", { steps });
    else if (served.length + obsolete.length === 0) return false;
    else this.do("rebalance", { order: { what: "forget", newcomers: [...served], asked: [...obsolete] } });
    const coming = this.shards.flatMap(([shard, { change }]) => (change?.kind === "coming" ? [{ shard, change }] : []));
    for (const { shard, change } of coming) {
      if (change.since === this.state.version) this.moved += this.bytesOf(shard);
      this.mostComing = Math.max(this.mostComing, coming.filter((one) => one.change.node === change.node).length);
    }
    return true;
  }

  /** Ends the first change that silence doesn't hold up. Returns false if there is none. */
  endOne(): boolean {
    for (const [shard, { change, holds }] of this.shards) {
      const silent = holds.filter((node) => this.silentMs.has(node)).length;
      if (!change || this.silentMs.has(change.node)) continue;
      if (silent > 0 && (change.kind === "going" || 2 * silent >= holds.length)) continue;
      this.do("holder-report", {
        member: change.node,
        opened: [],
        done: [{ shard: shard.number, since: change.since }],
      });
      return true;
    }
    return false;
  }

  /** Plans again after each change, until nothing happens any more. Returns the bytes that were copied. */
  settle(): number {
    const before = this.moved;
    for (let looks = 0; this.look() || this.endOne(); looks++)
      if (looks > 5_000) throw new Error("the steward never ends");
    this.#state = decodeState(encodeState(this.state));
    return this.moved - before;
  }
}
