import { assert } from "../../src/kernel/assert.ts";
import { parseActorId, startOfActor } from "../../src/kernel/ids.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { type Endpoint, sameEndpoint } from "../wire/address.ts";
import { type Ack, type Alive, encodeMessage, type Message } from "../wire/messages.ts";
import { COMPOUND_PART_BYTES } from "../wire/packet.ts";
import { encodeCoordinate } from "../wire/serf.ts";
import { decodeTags, encodeTags } from "../wire/tags.ts";
import { Awareness } from "./awareness.ts";
import { BroadcastQueue } from "./broadcasts.ts";
import { type MemberRecord, MemberTable } from "./member-table.ts";
import { type Profile, retransmitLimit } from "./profile.ts";
import type { Effect, MemberEvent, StreamId, SwimConfig, SwimCounts, SwimSelf, TimerToken } from "./protocol.ts";
import { contactOf, contactTag } from "./regional-address.ts";
import { DIGEST_TAG, DIGEST_VERSION } from "./table-digest.ts";
import { Vivaldi } from "./vivaldi.ts";

// The shared state of the SWIM machine. It is separate from machine.ts so that the machine's parts can import it without a cycle.
// In this folder, "news" are queued membership updates, and a "stranger" is a sender whose address belongs to no known member.

/** Memberlist's protocols 1–5, of which we speak 2 (as serf does), and serf's delegate protocols 2–5. */
const VSN = Uint8Array.of(1, 5, 2, 2, 5, 4);
/** The lowest protocol versions at which a member responds to pings over TCP, sends nacks as a relay, and reads checksums. */
const TCP_PING_PROTOCOL = 3;
const NACK_PROTOCOL = 4;
const CRC_PROTOCOL = 5;

/** The most packets per second that strangers' packets can make us send, because sending costs most in a flood. Fewer: a joining
 *  member that isn't known here yet gets a response only to its next request, or once we have learned of it from another member. */
export const STRANGER_PACKETS_PER_SECOND = 256;

/** The purpose of a timer. */
export type Purpose =
  | { readonly kind: "probe-tick" }
  | { readonly kind: "probe-timeout"; readonly seq: number }
  | { readonly kind: "suspicion"; readonly name: string }
  | { readonly kind: "gossip" }
  | { readonly kind: "push-pull" }
  | { readonly kind: "seeds" }
  | { readonly kind: "reconnect" }
  | { readonly kind: "relay"; readonly seq: number }
  | { readonly kind: "claim"; readonly name: string }
  | { readonly kind: "leave-intent" }
  | { readonly kind: "leave" }
  | { readonly kind: "key-query"; readonly query: number };

/** What all parts of the machine share: the time of this step, the member table, the queues, and the effects that a step
 *  collects. */
export class SwimContext {
  readonly config: SwimConfig;
  readonly rng: Rng;
  readonly table: MemberTable;
  readonly broadcasts: BroadcastQueue = new BroadcastQueue();
  /** Serf's messages. They use the space that membership updates leave in a packet. */
  readonly serfNews: BroadcastQueue = new BroadcastQueue();
  readonly awareness: Awareness;
  readonly vivaldi: Vivaldi;
  readonly self: MemberRecord;
  nowMs = 0;
  /** True once we have announced that we leave. From then on, no update makes us alive again. */
  leaving = false;
  /** True if another live process owns our name. We then send nothing about ourselves, as others would attribute it to that process. */
  isSecond = false;
  readonly counts: SwimCounts = {
    probes: 0,
    probeTimeouts: 0,
    probeFailures: 0,
    suspicions: 0,
    deaths: 0,
    refutations: 0,
    tableComparisons: 0,
    tableDifferences: 0,
  };
  #effects: Effect[] = [];
  readonly #timers = new Map<TimerToken, Purpose>();
  #lastToken = 0;
  #lastSeq: number;
  #lastStream = 0;
  #gossipArmed = false;
  /** While a stranger's packet is handled: the size limit for packets that we send because of it. */
  #strangerBytesMax: number | undefined;
  #sentToMember = false;
  #sentElsewhere: Endpoint | undefined;
  #strangersSinceMs = Number.NEGATIVE_INFINITY;
  #sentForStrangers = 0;

  constructor(config: SwimConfig, self: SwimSelf, rng: Rng) {
    this.config = config;
    this.rng = rng;
    this.awareness = new Awareness(config.profile.awarenessMax);
    this.vivaldi = new Vivaldi(rng);
    this.#lastSeq = rng.u32();
    this.table = new MemberTable(self.name, self.meta.get("region"), rng);
    const { name, address, incarnation } = self;
    this.self = this.table.add({ name, address, incarnation, meta: this.tagsOf(self.meta), vsn: VSN }, 0);
    this.self.rttMs = 0;
  }

  /** The tags that others see: the host's tags, and one that says whether the machine supports table hashes. Throws InputError above 512
   *  bytes. */
  tagsOf(meta: ReadonlyMap<string, string>): Uint8Array {
    return encodeTags(this.config.sha256 ? new Map([...meta, [DIGEST_TAG, DIGEST_VERSION]]) : meta);
  }

  get profile(): Profile {
    return this.config.profile;
  }

  emit(effect: Effect): void {
    this.#effects.push(effect);
  }

  notify(event: MemberEvent): void {
    this.#effects.push({ kind: "notify", event });
  }

  takeEffects(): Effect[] {
    const effects = this.#effects;
    this.#effects = [];
    this.#strangerBytesMax = undefined;
    return effects;
  }

  /** Marks this step as caused by a packet from an address that no member has; the packet's own claims about that address don't count.
   *  This prevents amplification: a sender with a forged address must not make us send more to anybody than it sends itself. So we send at
   *  most one packet to a member's address and one to any other, neither longer than the stranger's packet. Streams have no such limit:
   *  their handshake proves the address. */
  markFromStranger(roomBytes: number): void {
    this.#strangerBytesMax = roomBytes;
    this.#sentToMember = false;
    this.#sentElsewhere = undefined;
  }

  get fromStranger(): boolean {
    return this.#strangerBytesMax !== undefined;
  }

  /** Rounds up to whole milliseconds, so that a rounding error can't make a timer fire again and again at the same moment. */
  setTimer(purpose: Purpose, delayMs: number): TimerToken {
    const token = ++this.#lastToken;
    this.#timers.set(token, purpose);
    this.emit({ kind: "set-timer", token, delayMs: Math.max(0, Math.ceil(delayMs)) });
    return token;
  }

  /** Forgets the timer. The driver's timer still fires, but its token has no meaning any more. */
  dropTimer(token: TimerToken): void {
    this.#timers.delete(token);
  }

  /** The purpose of a timer that has fired; undefined for an old token. Each token works once. */
  takeTimer(token: TimerToken): Purpose | undefined {
    const purpose = this.#timers.get(token);
    this.#timers.delete(token);
    return purpose;
  }

  get timerCount(): number {
    return this.#timers.size;
  }

  nextSeq(): number {
    this.#lastSeq = (this.#lastSeq + 1) >>> 0;
    return this.#lastSeq;
  }

  nextStream(): StreamId {
    this.#lastStream += 1;
    return this.#lastStream;
  }

  /** Sends messages, and adds as much queued news as fits. */
  send(to: Endpoint, messages: readonly Message[], crc = false): void {
    assert(!this.fromStranger, "updates are never sent in response to an unknown sender");
    let room = this.config.packetBytes;
    if (this.hasNews) for (const message of messages) room -= encodeMessage(message).length + COMPOUND_PART_BYTES;
    this.emit({ kind: "send", to, messages: [...messages, ...this.takeNews(room)], crc });
  }

  /** Sends a message without news. Returns false if it wasn't sent, because a stranger's packet may not cause it. */
  sendAlone(to: Endpoint, message: Message): boolean {
    if (
      this.#strangerBytesMax !== undefined &&
      !this.#maySendForStranger(to, encodeMessage(message).length, this.#strangerBytesMax)
    ) {
      this.emit({ kind: "reject", reason: "stranger" });
      return false;
    }
    this.emit({ kind: "send", to, messages: [message], crc: false });
    return true;
  }

  #maySendForStranger(to: Endpoint, sizeBytes: number, roomBytes: number): boolean {
    if (sizeBytes > roomBytes || this.#exceedsStrangerRate()) return false;
    const elsewhere = this.#sentElsewhere;
    if (!this.table.at(to)) {
      this.#sentElsewhere ??= to;
      return elsewhere === undefined;
    }
    // The address may have become a member's address between two messages of this packet.
    const isFirst = !this.#sentToMember && !(elsewhere && sameEndpoint(elsewhere, to));
    this.#sentToMember = true;
    return isFirst;
  }

  #exceedsStrangerRate(): boolean {
    if (this.nowMs - this.#strangersSinceMs >= 1000) {
      this.#strangersSinceMs = this.nowMs;
      this.#sentForStrangers = 0;
    }
    this.#sentForStrangers += 1;
    return this.#sentForStrangers > STRANGER_PACKETS_PER_SECOND;
  }

  takeNews(roomBytes: number): Message[] {
    if (!this.hasNews) return [];
    const limit = retransmitLimit(this.profile.retransmitMultiplier, this.table.poolSize);
    const news = this.broadcasts.take(roomBytes, COMPOUND_PART_BYTES, limit);
    if (this.serfNews.size === 0) return news;
    let room = roomBytes;
    for (const message of news) room -= encodeMessage(message).length + COMPOUND_PART_BYTES;
    return [...news, ...this.serfNews.take(room, COMPOUND_PART_BYTES, limit)];
  }

  get hasNews(): boolean {
    return this.broadcasts.size > 0 || this.serfNews.size > 0;
  }

  /** Queues an update about a member and starts the gossip timer, which is off while the queues are empty. */
  broadcast(about: string, message: Message): void {
    this.enqueue(this.broadcasts, about, message);
  }

  enqueue(queue: BroadcastQueue, about: string, message: Message): void {
    queue.put(about, message);
    if (this.#gossipArmed) return;
    // A random first delay, as if the timer had been running all along.
    this.armGossip(this.profile.gossipIntervalMs * this.rng.unit());
  }

  armGossip(delayMs: number): void {
    this.#gossipArmed = true;
    this.setTimer({ kind: "gossip" }, delayMs);
  }

  gossipFired(): void {
    this.#gossipArmed = false;
  }

  /** An ack with our coordinate, as serf sends it. */
  ackOf(seq: number): Ack {
    return { type: "ack", seq, payload: encodeCoordinate(this.vivaldi.coordinate) };
  }

  aliveAboutSelf(): Alive {
    return aliveOf(this.self);
  }

  /** The address at which we would reach the member that this message is about. */
  contactOf({ address, meta }: Alive): Endpoint {
    return contactOf(address, decodeTags(meta), this.regionOf(this.self));
  }

  /** Whether this is one of the addresses that we advertise. */
  isOurs(address: Endpoint): boolean {
    const { address: advertised, meta } = this.self;
    const texts = [...meta]
      .filter(([tag]) => tag.startsWith(contactTag("")))
      .map(([tag]) => tag.slice(contactTag("").length));
    return [advertised, ...texts.map((region) => contactOf(advertised, meta, region))].some((contact) =>
      sameEndpoint(contact, address),
    );
  }

  regionOf(record: MemberRecord): string | undefined {
    return record.meta.get("region");
  }
}

export function aliveOf(record: MemberRecord): Alive {
  const { name, incarnation, address, metaBytes, vsn } = record;
  return { type: "alive", node: name, incarnation, address, meta: metaBytes, vsn };
}

/** The message that informs a member that we consider it suspect, dead or left, so that it can refute that. */
export function verdictOn(record: MemberRecord, self: string): Message {
  const { name: node, incarnation } = record;
  if (record.state === "suspect") return { type: "suspect", node, incarnation, from: self };
  return { type: "dead", node, incarnation, from: record.state === "left" ? node : self };
}

export function readsCrc(record: MemberRecord): boolean {
  return protocolOf(record) >= CRC_PROTOCOL;
}

export function sendsNacks(record: MemberRecord): boolean {
  return protocolOf(record) >= NACK_PROTOCOL;
}

export function answersOnTcp(record: MemberRecord): boolean {
  return protocolOf(record) >= TCP_PING_PROTOCOL;
}

/** The highest protocol version that the member understands. */
function protocolOf({ vsn }: MemberRecord): number {
  return vsn[1] ?? 0;
}

/** When the run behind these tags started, in wall ms. Undefined if the tags name no actor (those of serf agents don't). */
export function startOf(meta: ReadonlyMap<string, string>): number | undefined {
  const actor = meta.get("actor");
  if (actor === undefined) return undefined;
  try {
    return startOfActor(parseActorId(actor));
  } catch {
    return undefined; // the tag comes from gossip, and is not an actor that we could compare
  }
}
