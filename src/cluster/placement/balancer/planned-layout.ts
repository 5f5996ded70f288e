import { type Holders, type Home, nodesOf, shardsByNode } from "../../../core/metadata/homes.ts";
import type { Cause } from "../../../core/metadata/rebalancing.ts";
import type { Member } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { type Shard, shardAt } from "../shard-map.ts";
import { fairShares, sum } from "./fair-shares.ts";
import { bytesOf, isAway, isLiving, isLost, type PlannerInputs, TAKES_ABOVE } from "./inputs.ts";

// The planner's working model of the shard layout, in which each planned transfer counts for the next decision.

/** Smaller shards count as this large. So empty shards are spread by their number, and not by the sizes of their files, which
 *  differ by some MiB of write-ahead log. */
const SIZE_MIN_BYTES = 16 * 2 ** 20;
/** Below this many requests a second in all homes, load is noise. */
const LOAD_MIN = 10;
/** Sums of the same shards in another order differ by less than this. */
const ROUNDING = 1e-9;

/** One planned change of one shard. Without `to`, a holder is removed; without `from`, the shard gets one more holder. */
export interface Transfer {
  readonly shard: Shard;
  readonly from: string | null;
  readonly to: string | null;
  readonly cause: Cause;
  /** What must be copied. */
  readonly bytes: number;
}

/** The measures by which nodes are balanced. Each is a fraction: of all bytes, of all requests, and (`inHome`) of the bytes of one
 *  home. The last measure spreads out a home that is still small compared with another home. */
interface Measures {
  size: number;
  load: number;
}

/** A member in the layout. */
export interface PlannedNode extends Pick<Member, "id" | "region" | "zone" | "weight" | "state"> {
  readonly isLiving: boolean;
  /** The member is active, and is alive or may be restarting. */
  readonly mayTake: boolean;
  /** The member is included when fair shares are computed. */
  readonly hasShare: boolean;
  /** Infinity if unknown. */
  readonly totalBytes: number;
  /** Free once all changes have ended. */
  freeBytes: number;
  /** Free while all new replicas exist, and no old one has been erased yet. */
  leastFreeBytes: number;
  /** The most shards that the member has at a time. */
  shards: number;
  /** Its fair share of all bytes. */
  share: number;
  /** How far it is above its fair shares. */
  readonly over: Measures & { readonly inHome: number[] };
}

/** A shard in the layout. */
export interface PlannedShard extends Readonly<Measures> {
  readonly shard: Shard;
  readonly home: Readonly<Home>;
  readonly homeIndex: number;
  readonly inHome: number;
  readonly bytes: number;
  /** The holders in the current placement table. */
  readonly holders: Holders;
  /** The holders once all changes have ended, the planned ones included. */
  readonly members: Set<PlannedNode>;
}

export interface PlannedLayoutOptions {
  readonly countsLoad: boolean;
  readonly shardsOfNodeMax: number;
}

/** The cluster as it will be when the changes under way, and those planned so far, have ended. */
export class PlannedLayout {
  readonly inputs: PlannerInputs;
  /** By name. */
  readonly members: ReadonlyMap<string, PlannedNode>;
  readonly shards: readonly PlannedShard[];
  readonly transfers: Transfer[] = [];
  readonly #regions = new Map<string, PlannedNode[]>();
  readonly #shardsOfNodeMax: number;

  constructor(inputs: PlannerInputs, { countsLoad, shardsOfNodeMax }: PlannedLayoutOptions) {
    const { state } = inputs;
    const counts = shardsByNode(state);
    this.inputs = inputs;
    this.#shardsOfNodeMax = shardsOfNodeMax;
    this.members = new Map(
      sorted(state.members).map((member) => [member.id, plannedNodeOf(inputs, member, counts.get(member.id) ?? 0)]),
    );
    for (const member of this.members.values())
      this.#regions.set(member.region, [...this.membersIn(member.region), member]);
    this.shards = plannedShardsOf(inputs, countsLoad);
    for (const [homeIndex, home] of sorted(state.homes).entries()) this.#assignShares(home, homeIndex);
    for (const planned of this.shards) this.#addShard(planned);
    this.#countFoldersToErase();
  }

  /** By name. */
  membersIn(region: string): readonly PlannedNode[] {
    return this.#regions.get(region) ?? [];
  }

  #assignShares(home: Readonly<Home>, homeIndex: number): void {
    const plannedShards = this.shards.filter((planned) => planned.home === home);
    const total = (measure: "size" | "load" | "inHome"): number =>
      sum(plannedShards.map((planned) => planned[measure]));
    const [size, load, inHome] = [total("size"), total("load"), total("inHome")];
    for (const { region, copies } of home.regions) {
      const sharers = this.membersIn(region).filter(({ hasShare }) => hasShare);
      const shares = fairShares(sharers, copies === "all" ? sharers.length : copies);
      for (const member of sharers) {
        const share = shares.get(member.id) ?? 0;
        member.share += share * size;
        member.over.size -= share * size;
        member.over.load -= share * load;
        member.over.inHome[homeIndex] = -share * inHome;
      }
    }
  }

  #addShard(planned: PlannedShard): void {
    const { change } = planned.holders;
    const leaving = change?.kind === "coming" ? change.instead : change?.node;
    for (const node of nodesOf(planned.holders)) {
      const member = this.members.get(node);
      if (!member) continue;
      const bytesThere = this.#bytesAt(member, planned);
      if (node === leaving) member.freeBytes += bytesThere;
      else this.#weigh(planned, member, 1);
      if (node !== leaving && node === change?.node) this.#fill(member, planned.bytes - bytesThere);
    }
  }

  /** A disk looks full until its node has erased the shards that it no longer holds. Without this, too many shards would move away. */
  #countFoldersToErase(): void {
    const named = new Map(this.shards.map(({ shard, holders }) => [shard.number, nodesOf(holders)]));
    for (const member of this.members.values())
      for (const [shard, { bytes }] of this.inputs.reports.of(member.id)?.shards ?? [])
        if (!named.get(shard)?.includes(member.id)) member.freeBytes += bytes;
  }

  #bytesAt({ id }: PlannedNode, { shard }: PlannedShard): number {
    return this.inputs.reports.of(id)?.shards.get(shard.number)?.bytes ?? 0;
  }

  #fill(member: PlannedNode, bytes: number): void {
    member.freeBytes -= bytes;
    member.leastFreeBytes -= bytes;
  }

  #weigh(planned: PlannedShard, member: PlannedNode, sign: 1 | -1): void {
    if (sign > 0) planned.members.add(member);
    else planned.members.delete(member);
    const { over } = member;
    over.size += sign * planned.size;
    over.load += sign * planned.load;
    over.inHome[planned.homeIndex] = (over.inHome[planned.homeIndex] ?? 0) + sign * planned.inHome;
  }

  /** Takes a holder off the layout without planning a transfer. */
  drop(planned: PlannedShard, member: PlannedNode): void {
    if (!planned.members.has(member)) return;
    this.#weigh(planned, member, -1);
    member.freeBytes += this.#bytesAt(member, planned);
  }

  /** Undoes the shard's change in progress, in the layout only. */
  takeBack(planned: PlannedShard): void {
    const { change, holds } = planned.holders;
    const coming = change?.kind === "coming" && this.members.get(change.node);
    if (coming) this.drop(planned, coming);
    const staying = change?.kind === "coming" ? change.instead : change?.node;
    const member = staying && holds.includes(staying) ? this.members.get(staying) : undefined;
    if (!member) return;
    this.#weigh(planned, member, 1);
    member.freeBytes -= this.#bytesAt(member, planned);
  }

  transfer(planned: PlannedShard, from: PlannedNode | null, to: PlannedNode | null, cause: Cause): void {
    if (from) this.drop(planned, from);
    if (to) {
      this.#weigh(planned, to, 1);
      this.#fill(to, planned.bytes);
      to.shards++;
    }
    const bytes = to ? planned.bytes : 0;
    this.transfers.push({ shard: planned.shard, from: from?.id ?? null, to: to?.id ?? null, cause, bytes });
  }

  /** Whether the shard may be placed on this member. A member that is leaving the shard must finish that before it can get it again. */
  fits(planned: PlannedShard, member: PlannedNode): boolean {
    if (!member.mayTake || planned.members.has(member) || planned.holders.holds.includes(member.id)) return false;
    const hasRoom =
      !Number.isFinite(member.totalBytes) || member.leastFreeBytes - planned.bytes >= TAKES_ABOVE * member.totalBytes;
    return hasRoom && member.shards < this.#shardsOfNodeMax;
  }
}

/** How far the member is above its fair shares, measured in shards like this one. */
export function pressure(planned: PlannedShard, { over }: PlannedNode): number {
  const { size, load, inHome, homeIndex } = planned;
  const along = size * over.size + load * over.load + inHome * (over.inHome[homeIndex] ?? 0);
  return along / (size * size + load * load + inHome * inHome);
}

/** How many other holders of the shard are in the member's zone. */
export function replicasInZone(
  { members }: PlannedShard,
  member: PlannedNode,
  without: PlannedNode | null = null,
): number {
  let others = 0;
  for (const other of members)
    if (other !== member && other !== without && other.zone === member.zone && other.region === member.region) others++;
  return others;
}

/** The first item with the lowest rank. Ranks are compared number by number; an item without a rank is left out. */
export function best<T>(items: Iterable<T>, rankOf: (item: T) => readonly number[] | null): T | null {
  let lowest: { readonly item: T; readonly rank: readonly number[] } | null = null;
  for (const item of items) {
    const rank = rankOf(item);
    if (rank && (!lowest || isLower(rank, lowest.rank))) lowest = { item, rank };
  }
  return lowest?.item ?? null;
}

function isLower(a: readonly number[], b: readonly number[]): boolean {
  for (const [i, value] of a.entries()) {
    const difference = value - (b[i] ?? 0);
    if (Math.abs(difference) > ROUNDING) return difference < 0;
  }
  return false;
}

function plannedNodeOf(
  inputs: PlannerInputs,
  { id, region, zone, weight, state }: Readonly<Member>,
  shards: number,
): PlannedNode {
  const { freeBytes = null, totalBytes = null } = inputs.reports.of(id) ?? {};
  const isKnown = freeBytes !== null && totalBytes !== null;
  const [free, total] = isKnown ? [freeBytes, totalBytes] : [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  return {
    id,
    region,
    zone,
    weight,
    state,
    shards,
    totalBytes: total,
    freeBytes: free,
    leastFreeBytes: free,
    isLiving: isLiving(inputs, id),
    mayTake: state === "active" && !isAway(inputs, id),
    hasShare: staysMember({ state }) && !isLost(inputs, id),
    share: 0,
    over: { size: 0, load: 0, inHome: [] },
  };
}

/** True for a member that owns data and is not leaving. */
export function staysMember({ state }: Pick<Member, "state">): boolean {
  return state === "active" || state === "maintenance";
}

function plannedShardsOf({ state, reports }: PlannerInputs, countsLoad: boolean): PlannedShard[] {
  const homes = sorted(state.homes).map((home, homeIndex) => {
    const reported = home.holders.map((holders, i) => bytesOf(reports, home.first + i, holders));
    const known = reported.filter((bytes) => bytes !== null);
    const mean = Math.round(sum(known) / Math.max(1, known.length));
    return home.holders.map((holders, i) => {
      const shard = shardAt(home, i);
      const rates = holders.holds.flatMap((node) => reports.of(node)?.shards.get(shard.number) ?? []);
      const bytes = reported[i] ?? (holders.holds.length === 0 ? 0 : mean);
      const load = sum(rates.map(({ reads, writes }) => reads + writes));
      return { shard, home, homeIndex, holders, bytes, size: Math.max(bytes, SIZE_MIN_BYTES), load };
    });
  });
  const [allSize, allLoad] = [sum(homes.flat().map(({ size }) => size)), sum(homes.flat().map(({ load }) => load))];
  return homes.flatMap((plannedShards) => {
    const homeSize = sum(plannedShards.map(({ size }) => size));
    return plannedShards.map((planned) => ({
      ...planned,
      size: planned.size / allSize,
      load: countsLoad && allLoad >= LOAD_MIN ? planned.load / allLoad : 0,
      inHome: planned.size / homeSize / homes.length,
      members: new Set<PlannedNode>(),
    }));
  });
}
