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

/** One planned change of one shard. Without `to` a holder goes; without `from` the shard gets one more holder. */
export interface Transfer {
  readonly shard: Shard;
  readonly from: string | null;
  readonly to: string | null;
  readonly cause: Cause;
  /** What must be copied. */
  readonly bytes: number;
}

/** The measures by which nodes should be even. Each is a share of the whole: of all bytes, of all requests, and of the bytes of one
 *  home. The last one spreads a home that is still small beside a large one. */
interface Measures {
  size: number;
  load: number;
}

/** A member in the layout. */
export interface PlannedNode extends Pick<Member, "id" | "region" | "zone" | "weight" | "state"> {
  readonly isLiving: boolean;
  /** The member is active, and lives or may be restarting. */
  readonly mayTake: boolean;
  /** The member counts when shares are worked out. */
  readonly hasShare: boolean;
  /** Infinity if unknown. */
  readonly totalBytes: number;
  /** Free once all changes have ended. */
  freeBytes: number;
  /** Free while all new copies are there, and no old one has been erased. */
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
  /** As the table has them now. */
  readonly holders: Holders;
  /** The holders once all changes have ended, the planned ones included. */
  readonly sites: Set<PlannedNode>;
}

export interface PlannedLayoutOptions {
  readonly countsLoad: boolean;
  readonly shardsOfNodeMax: number;
}

/** The cluster as it will be when the changes under way, and those planned so far, have ended. */
export class PlannedLayout {
  readonly facts: PlannerInputs;
  /** By name. */
  readonly sites: ReadonlyMap<string, PlannedNode>;
  readonly pieces: readonly PlannedShard[];
  readonly transfers: Transfer[] = [];
  readonly #regions = new Map<string, PlannedNode[]>();
  readonly #shardsOfNodeMax: number;

  constructor(facts: PlannerInputs, { countsLoad, shardsOfNodeMax }: PlannedLayoutOptions) {
    const { state } = facts;
    const counts = shardsByNode(state);
    this.facts = facts;
    this.#shardsOfNodeMax = shardsOfNodeMax;
    this.sites = new Map(sorted(state.members).map((one) => [one.id, siteOf(facts, one, counts.get(one.id) ?? 0)]));
    for (const site of this.sites.values()) this.#regions.set(site.region, [...this.sitesIn(site.region), site]);
    this.pieces = piecesOf(facts, countsLoad);
    for (const [homeIndex, home] of sorted(state.homes).entries()) this.#share(home, homeIndex);
    for (const piece of this.pieces) this.#lay(piece);
    this.#countFoldersToErase();
  }

  /** By name. */
  sitesIn(region: string): readonly PlannedNode[] {
    return this.#regions.get(region) ?? [];
  }

  #share(home: Readonly<Home>, homeIndex: number): void {
    const pieces = this.pieces.filter((piece) => piece.home === home);
    const whole = (measure: "size" | "load" | "inHome"): number => sum(pieces.map((piece) => piece[measure]));
    const [size, load, inHome] = [whole("size"), whole("load"), whole("inHome")];
    for (const { region, copies } of home.regions) {
      const sharers = this.sitesIn(region).filter(({ hasShare }) => hasShare);
      const shares = fairShares(sharers, copies === "all" ? sharers.length : copies);
      for (const site of sharers) {
        const share = shares.get(site.id) ?? 0;
        site.share += share * size;
        site.over.size -= share * size;
        site.over.load -= share * load;
        site.over.inHome[homeIndex] = -share * inHome;
      }
    }
  }

  #lay(piece: PlannedShard): void {
    const { change } = piece.holders;
    const leaving = change?.kind === "coming" ? change.instead : change?.node;
    for (const node of nodesOf(piece.holders)) {
      const site = this.sites.get(node);
      if (!site) continue;
      const there = this.#bytesAt(site, piece);
      if (node === leaving) site.freeBytes += there;
      else this.#weigh(piece, site, 1);
      if (node !== leaving && node === change?.node) this.#fill(site, piece.bytes - there);
    }
  }

  /** A disk looks full until its node has erased the shards that it has left. Without this, more shards would go than must. */
  #countFoldersToErase(): void {
    const named = new Map(this.pieces.map(({ shard, holders }) => [shard.number, nodesOf(holders)]));
    for (const site of this.sites.values())
      for (const [shard, { bytes }] of this.facts.reports.of(site.id)?.shards ?? [])
        if (!named.get(shard)?.includes(site.id)) site.freeBytes += bytes;
  }

  #bytesAt({ id }: PlannedNode, { shard }: PlannedShard): number {
    return this.facts.reports.of(id)?.shards.get(shard.number)?.bytes ?? 0;
  }

  #fill(site: PlannedNode, bytes: number): void {
    site.freeBytes -= bytes;
    site.leastFreeBytes -= bytes;
  }

  #weigh(piece: PlannedShard, site: PlannedNode, sign: 1 | -1): void {
    if (sign > 0) piece.sites.add(site);
    else piece.sites.delete(site);
    const { over } = site;
    over.size += sign * piece.size;
    over.load += sign * piece.load;
    over.inHome[piece.homeIndex] = (over.inHome[piece.homeIndex] ?? 0) + sign * piece.inHome;
  }

  /** Takes a holder off the layout without planning a transfer. */
  drop(piece: PlannedShard, site: PlannedNode): void {
    if (!piece.sites.has(site)) return;
    this.#weigh(piece, site, -1);
    site.freeBytes += this.#bytesAt(site, piece);
  }

  /** Takes the change under way off the layout. */
  takeBack(piece: PlannedShard): void {
    const { change, holds } = piece.holders;
    const coming = change?.kind === "coming" && this.sites.get(change.node);
    if (coming) this.drop(piece, coming);
    const staying = change?.kind === "coming" ? change.instead : change?.node;
    const site = staying && holds.includes(staying) ? this.sites.get(staying) : undefined;
    if (!site) return;
    this.#weigh(piece, site, 1);
    site.freeBytes -= this.#bytesAt(site, piece);
  }

  transfer(piece: PlannedShard, from: PlannedNode | null, to: PlannedNode | null, cause: Cause): void {
    if (from) this.drop(piece, from);
    if (to) {
      this.#weigh(piece, to, 1);
      this.#fill(to, piece.bytes);
      to.shards++;
    }
    const bytes = to ? piece.bytes : 0;
    this.transfers.push({ shard: piece.shard, from: from?.id ?? null, to: to?.id ?? null, cause, bytes });
  }

  /** May the shard come to this member? A member that is leaving the shard must have left before it can come again. */
  fits(piece: PlannedShard, site: PlannedNode): boolean {
    if (!site.mayTake || piece.sites.has(site) || piece.holders.holds.includes(site.id)) return false;
    const hasRoom =
      !Number.isFinite(site.totalBytes) || site.leastFreeBytes - piece.bytes >= TAKES_ABOVE * site.totalBytes;
    return hasRoom && site.shards < this.#shardsOfNodeMax;
  }
}

/** How far the member is above its shares, in shards like this one. */
export function pressure(piece: PlannedShard, { over }: PlannedNode): number {
  const { size, load, inHome, homeIndex } = piece;
  const along = size * over.size + load * over.load + inHome * (over.inHome[homeIndex] ?? 0);
  return along / (size * size + load * load + inHome * inHome);
}

/** How many other holders of the shard are in the member's zone. */
export function crowd({ sites }: PlannedShard, site: PlannedNode, without: PlannedNode | null = null): number {
  let others = 0;
  for (const one of sites)
    if (one !== site && one !== without && one.zone === site.zone && one.region === site.region) others++;
  return others;
}

/** The first item with the lowest rank. Ranks are compared number by number; an item without a rank is left out. */
export function best<T>(items: Iterable<T>, rankOf: (item: T) => readonly number[] | null): T | null {
  let found: { readonly item: T; readonly rank: readonly number[] } | null = null;
  for (const item of items) {
    const rank = rankOf(item);
    if (rank && (!found || isLower(rank, found.rank))) found = { item, rank };
  }
  return found?.item ?? null;
}

function isLower(a: readonly number[], b: readonly number[]): boolean {
  for (const [i, value] of a.entries()) {
    const difference = value - (b[i] ?? 0);
    if (Math.abs(difference) > ROUNDING) return difference < 0;
  }
  return false;
}

function siteOf(
  facts: PlannerInputs,
  { id, region, zone, weight, state }: Readonly<Member>,
  shards: number,
): PlannedNode {
  const { freeBytes = null, totalBytes = null } = facts.reports.of(id) ?? {};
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
    isLiving: isLiving(facts, id),
    mayTake: state === "active" && !isAway(facts, id),
    hasShare: staysMember({ state }) && !isLost(facts, id),
    share: 0,
    over: { size: 0, load: 0, inHome: [] },
  };
}

/** True for a member that owns data and is not leaving. */
export function staysMember({ state }: Pick<Member, "state">): boolean {
  return state === "active" || state === "maintenance";
}

function piecesOf({ state, reports }: PlannerInputs, countsLoad: boolean): PlannedShard[] {
  const homes = sorted(state.homes).map((home, homeIndex) => {
    const told = home.holders.map((holders, i) => bytesOf(reports, home.first + i, holders));
    const known = told.filter((bytes) => bytes !== null);
    const usual = Math.round(sum(known) / Math.max(1, known.length));
    return home.holders.map((holders, i) => {
      const shard = shardAt(home, i);
      const rates = holders.holds.flatMap((node) => reports.of(node)?.shards.get(shard.number) ?? []);
      const bytes = told[i] ?? (holders.holds.length === 0 ? 0 : usual);
      const load = sum(rates.map(({ reads, writes }) => reads + writes));
      return { shard, home, homeIndex, holders, bytes, size: Math.max(bytes, SIZE_MIN_BYTES), load };
    });
  });
  const [allSize, allLoad] = [sum(homes.flat().map(({ size }) => size)), sum(homes.flat().map(({ load }) => load))];
  return homes.flatMap((pieces) => {
    const homeSize = sum(pieces.map(({ size }) => size));
    return pieces.map((piece) => ({
      ...piece,
      size: piece.size / allSize,
      load: countsLoad && allLoad >= LOAD_MIN ? piece.load / allLoad : 0,
      inHome: piece.size / homeSize / homes.length,
      sites: new Set<PlannedNode>(),
    }));
  });
}
