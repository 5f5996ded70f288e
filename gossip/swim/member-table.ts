import { assert } from "../../src/kernel/assert.ts";
import { equalBytes } from "../../src/kernel/bytes.ts";
import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import { type Endpoint, endpointKey, sameEndpoint } from "../wire/address.ts";
import type { Coordinate } from "../wire/serf.ts";
import { decodeTags } from "../wire/tags.ts";
import type { Member, MemberState, TimerToken } from "./protocol.ts";
import { contactOf } from "./regional-address.ts";
import type { Suspicion } from "./suspicion.ts";

// SWIM's membership list, with random selection and round-robin probing.

/** A member as the machine stores it. Only MemberTable may change `state` and `address`, because its indexes depend on them. */
export interface MemberRecord {
  readonly name: string;
  /** `address` is the advertised address, `contact` where we reach the member. They differ only for members behind NAT. */
  address: Endpoint;
  contact: Endpoint;
  state: MemberState;
  stateChangedMs: number;
  incarnation: number;
  metaBytes: Uint8Array;
  meta: ReadonlyMap<string, string>;
  vsn: Uint8Array;
  rttMs: number | null;
  /** The network coordinate that the member sent. */
  coordinate: Coordinate | null;
  directLoss: number | null;
  suspicion: Suspicion | undefined;
  /** The members that suspected it when it was declared dead. */
  accusers: readonly string[];
  /** True if our own last probe didn't reach it in any way. */
  unreached: boolean;
  /** The timer that will check the suspicion next. It may outlast a suspicion that has ended. */
  suspicionTimer: { readonly token: TimerToken; readonly dueMs: number } | undefined;
  /** When we last sent a correction about the member outside the queue, and when we last reported a conflict about its name. */
  correctedMs: number;
  conflictMs: number;
  /** Serf's Lamport time of the latest message about its joining or leaving, and whether that message said that it leaves. */
  statusLTime: number;
  leaveIntended: boolean;
  /** Its position in `#live` or `#dead`; -1 if it is in neither. */
  index: number;
  /** True while it is somewhere in the probe order. */
  inProbeOrder: boolean;
}

export interface NewMember {
  readonly name: string;
  readonly address: Endpoint;
  readonly incarnation: number;
  readonly meta: Uint8Array;
  readonly vsn: Uint8Array;
}

/** All members that we know, ourselves included. Keeps live and dead members in arrays to draw from, and the order of probing, so
 *  that the cost of a step doesn't depend on the number of members. */
export class MemberTable {
  readonly #rng: Rng;
  readonly #self: string;
  readonly #region: string | undefined;
  readonly #byName = new Map<string, MemberRecord>();
  readonly #byAddress = new Map<string, MemberRecord>();
  /** `#live` has alive and suspect members except ourselves, `#dead` has failed ones. Members that left are in neither, because
   *  nobody looks for them. */
  readonly #live: MemberRecord[] = [];
  readonly #dead: MemberRecord[] = [];
  /** Dead members by time of death, for gossip to them. Some may have come back since. */
  #recentlyDead: MemberRecord[] = [];
  #probeOrder: MemberRecord[] = [];
  #probeAt = 0;

  /** @param region our region: members may have a separate address for it */
  constructor(self: string, region: string | undefined, rng: Rng) {
    this.#self = self;
    this.#region = region;
    this.#rng = rng;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Number of alive and suspect members, ourselves included. It is the N of all formulas. */
  get poolSize(): number {
    return this.#live.length + 1;
  }

  get liveCount(): number {
    return this.#live.length;
  }

  get deadCount(): number {
    return this.#dead.length;
  }

  /** Number of recent deaths. The dead members still receive gossip. */
  get deathCount(): number {
    return this.#recentlyDead.length;
  }

  get probeOrderSize(): number {
    return this.#probeOrder.length;
  }

  get(name: string): MemberRecord | undefined {
    return this.#byName.get(name);
  }

  at(address: Endpoint): MemberRecord | undefined {
    return this.#byAddress.get(endpointKey(address));
  }

  records(): IterableIterator<MemberRecord> {
    return this.#byName.values();
  }

  add(member: NewMember, nowMs: number): MemberRecord {
    assert(!this.#byName.has(member.name), "a name is added once");
    const meta = decodeTags(member.meta);
    const record: MemberRecord = {
      name: member.name,
      address: member.address,
      contact: contactOf(member.address, meta, this.#region),
      state: "alive",
      stateChangedMs: nowMs,
      incarnation: member.incarnation,
      metaBytes: member.meta,
      meta,
      vsn: member.vsn,
      rttMs: null,
      coordinate: null,
      directLoss: null,
      suspicion: undefined,
      accusers: [],
      unreached: false,
      suspicionTimer: undefined,
      correctedMs: Number.NEGATIVE_INFINITY,
      conflictMs: Number.NEGATIVE_INFINITY,
      statusLTime: 0,
      leaveIntended: false,
      index: -1,
      inProbeOrder: false,
    };
    this.#byName.set(member.name, record);
    this.#indexAddresses(record);
    if (member.name !== this.#self) this.#enter(record);
    return record;
  }

  setAddress(record: MemberRecord, address: Endpoint): void {
    this.#move(record, address, contactOf(address, record.meta, this.#region));
  }

  #move(record: MemberRecord, address: Endpoint, contact: Endpoint): void {
    this.#unindexAddresses(record);
    record.address = address;
    record.contact = contact;
    record.rttMs = null;
    record.directLoss = null;
    this.#indexAddresses(record);
  }

  /** Indexes this member by the address at which we reach it, replacing that address's former owner. Its advertised address isn't
   *  taken from a live member, because behind another NAT the same address may belong to a different member. */
  #indexAddresses(record: MemberRecord): void {
    const owner = this.at(record.address);
    if (!owner || !isLive(owner)) this.#byAddress.set(endpointKey(record.address), record);
    this.#byAddress.set(endpointKey(record.contact), record);
  }

  #unindexAddresses(record: MemberRecord): void {
    for (const address of [record.address, record.contact])
      if (this.at(address) === record) this.#byAddress.delete(endpointKey(address));
  }

  /** Returns true if the metadata have changed. */
  setMeta(record: MemberRecord, bytes: Uint8Array): boolean {
    if (equalBytes(record.metaBytes, bytes)) return false;
    record.metaBytes = bytes;
    record.meta = decodeTags(bytes);
    const contact = contactOf(record.address, record.meta, this.#region);
    if (!sameEndpoint(contact, record.contact)) this.#move(record, record.address, contact);
    return true;
  }

  setState(record: MemberRecord, state: MemberState, nowMs: number): void {
    if (record.state === state) return;
    const isOther = record.name !== this.#self;
    if (isOther) this.#exit(record);
    const comesBack = !isLive(record);
    record.state = state;
    record.stateChangedMs = nowMs;
    if (isOther) this.#enter(record);
    // Not on a change from alive to suspect: a member that has taken over the address meanwhile would lose it.
    if (comesBack && isLive(record)) this.#indexAddresses(record);
  }

  /** The next member in the shuffled order of probing; undefined if there is nobody to probe. */
  nextToProbe(): MemberRecord | undefined {
    for (let tries = 0; tries < 2; tries++) {
      while (this.#probeAt < this.#probeOrder.length) {
        const record = this.#probeOrder[this.#probeAt++] as MemberRecord;
        if (isLive(record)) return record;
      }
      this.#startRound();
    }
    return undefined;
  }

  /** Returns up to `count` different live members at random, only those that `accept` allows. */
  sampleLive(count: number, accept: (record: MemberRecord) => boolean): MemberRecord[] {
    return sample(this.#live.length, count, this.#rng, (at) => {
      const record = this.#live[at] as MemberRecord;
      return accept(record) ? record : undefined;
    });
  }

  /** Returns a live member that `accept` allows, if there is one. Each is equally likely. (Searching from a random position would
   *  mostly find the first member of a region whose members joined together.) */
  findLive(accept: (record: MemberRecord) => boolean): MemberRecord | undefined {
    const fitting = this.#live.filter(accept);
    return fitting[this.#rng.below(fitting.length)];
  }

  /** Like `sampleLive`, but also draws from members that died since `diedSinceMs`. */
  sampleForGossip(count: number, diedSinceMs: number): MemberRecord[] {
    this.#forgetOldDeaths(diedSinceMs);
    const live = this.#live.length;
    return sample(live + this.#recentlyDead.length, count, this.#rng, (at) => {
      if (at < live) return this.#live[at];
      const record = this.#recentlyDead[at - live];
      return record?.state === "dead" ? record : undefined;
    });
  }

  anyDead(): MemberRecord | undefined {
    return this.#dead[this.#rng.below(this.#dead.length)];
  }

  /** Removes members that have been dead or gone since before `sinceMs`, and returns their names. */
  reclaim(sinceMs: number): string[] {
    const forgotten: string[] = [];
    for (const record of this.#byName.values()) {
      if (isLive(record) || record.stateChangedMs > sinceMs || record.name === this.#self) continue;
      this.#exit(record);
      this.#byName.delete(record.name);
      forgotten.push(record.name);
      this.#unindexAddresses(record);
    }
    this.#forgetOldDeaths(sinceMs);
    return forgotten;
  }

  /** Adds the member to the array for its state. A live member also gets a random position in the probe order, so that two
   *  members with the same table don't probe a new one at the same moments. */
  #enter(record: MemberRecord): void {
    const array = this.#arrayOf(record);
    if (array) record.index = array.push(record) - 1;
    if (record.state === "dead") this.#noteDeath(record);
    if (!isLive(record)) return;
    if (record.inProbeOrder) return;
    record.inProbeOrder = true;
    const at = this.#rng.below(this.#probeOrder.length + 1);
    this.#probeOrder.push(this.#probeOrder[at] ?? record);
    this.#probeOrder[at] = record;
  }

  /** Records a death. Removes duplicates if there are too many, because contradictory updates can make one member die repeatedly. */
  #noteDeath(record: MemberRecord): void {
    if (this.#recentlyDead.length > 2 * this.#byName.size) {
      const dead = this.#recentlyDead.filter((other) => other.state === "dead" && other !== record);
      this.#recentlyDead = [...new Set(dead)].sort((a, b) => a.stateChangedMs - b.stateChangedMs);
    }
    this.#recentlyDead.push(record);
  }

  #exit(record: MemberRecord): void {
    const array = this.#arrayOf(record);
    if (!array) return;
    const last = array.pop();
    if (last && last !== record) {
      array[record.index] = last;
      last.index = record.index;
    }
    record.index = -1;
  }

  #arrayOf(record: MemberRecord): MemberRecord[] | undefined {
    if (isLive(record)) return this.#live;
    return record.state === "dead" ? this.#dead : undefined;
  }

  #startRound(): void {
    for (const record of this.#probeOrder) record.inProbeOrder = isLive(record);
    this.#probeOrder = shuffle(
      this.#probeOrder.filter((record) => record.inProbeOrder),
      this.#rng,
    );
    this.#probeAt = 0;
  }

  #forgetOldDeaths(sinceMs: number): void {
    let old = 0;
    for (const record of this.#recentlyDead) {
      if (record.state === "dead" && record.stateChangedMs >= sinceMs) break;
      old += 1;
    }
    if (old > 0) this.#recentlyDead = this.#recentlyDead.slice(old);
  }
}

export function isLive(record: MemberRecord): boolean {
  return record.state === "alive" || record.state === "suspect";
}

export function memberOf(record: MemberRecord, self: string): Member {
  const { name, address, contact, meta, state, incarnation, stateChangedMs, rttMs, coordinate, directLoss } = record;
  const accusers = record.suspicion ? [...record.suspicion.accusers] : state === "dead" ? record.accusers : [];
  return {
    name,
    address,
    contact,
    meta,
    state,
    incarnation,
    stateChangedMs,
    rttMs,
    coordinate,
    directLoss,
    // We repeat suspicions from another member's table in our own name, so we list ourselves only if our own probe failed.
    accusers: record.unreached ? accusers : accusers.filter((accuser) => accuser !== self),
  };
}

/** Draws up to `count` records. Small pools are shuffled completely, so that nobody is missed by chance. In large ones random
 *  positions are tried until enough records fit, at most eight times as many as wanted. */
function sample(
  size: number,
  count: number,
  rng: Rng,
  at: (index: number) => MemberRecord | undefined,
): MemberRecord[] {
  const chosen = new Set<MemberRecord>();
  const draw = (index: number): void => {
    const record = at(index);
    if (record && chosen.size < count) chosen.add(record);
  };
  if (size <= 8 * count)
    for (const index of shuffle(
      Array.from({ length: size }, (_, i) => i),
      rng,
    ))
      draw(index);
  else for (let tries = 0; tries < 8 * count && chosen.size < count; tries++) draw(rng.below(size));
  return [...chosen];
}
