import { EMPTY_BYTES } from "../../src/kernel/bytes.ts";
import { Envelope } from "../wire/envelope.ts";
import type { Message } from "../wire/messages.ts";
import { encodePacket } from "../wire/packet.ts";
import { encodeStream, type StreamMessage } from "../wire/stream.ts";
import { kitHash, Pool, type PoolMeter, type PoolOptions, type StartOptions } from "./pool.test-kit.ts";
import { LAN, pushPullMs } from "./profile.ts";

// Experiments on the simulated pool that measure the network traffic of an idle member.

/** As nodes have it by default: a label, compression if it shortens, and no keys. */
const ENVELOPE = new Envelope({ label: "starling", compress: true });
/** Only one table in this many is compressed: tables of an idle pool are alike, and compressing each would take longer than
 *  everything else. */
const ONE_TABLE_IN = 20;

/** What one member sends on average. It receives the same amount. */
export interface Idle {
  readonly packetsPerSecond: number;
  readonly udpBytesPerSecond: number;
  /** Tables and their hashes, without TCP's own bytes. */
  readonly tableBytesPerSecond: number;
}

/** Encodes what is sent as the driver does, and counts the bytes. */
class ByteMeter implements PoolMeter {
  /** True once the pool is idle: only then does the meter count. */
  runs = false;
  packets = 0;
  udpBytes = 0;
  #hashBytes = 0;
  #tables = 0;
  #weighed = 0;
  #weighedBytes = 0;
  readonly #counts: (name: string) => boolean;

  constructor(counts: (name: string) => boolean) {
    this.#counts = counts;
  }

  packet(from: string, messages: readonly Message[], crc: boolean): void {
    if (!this.runs || !this.#counts(from)) return;
    this.packets += 1;
    this.udpBytes += encodePacket(messages, ENVELOPE, crc).length;
  }

  stream(from: string, message: StreamMessage): void {
    if (!this.runs || !this.#counts(from)) return;
    if (message.type === "user") {
      this.#hashBytes += encodeStream(message, ENVELOPE).length;
      return;
    }
    this.#tables += 1;
    if (this.#tables % ONE_TABLE_IN !== 1) return;
    this.#weighed += 1;
    this.#weighedBytes += encodeStream(message, ENVELOPE).length;
  }

  get tableBytes(): number {
    return this.#hashBytes + (this.#weighed === 0 ? 0 : (this.#tables * this.#weighedBytes) / this.#weighed);
  }
}

/** A node's tags (metaOf in src/node/member-meta.ts). */
function metaOf(name: string): Record<string, string> {
  const n = Number(name.slice(1));
  const host = `10.${n >> 16}.${(n >> 8) & 255}.${n & 255}`;
  const region = ["eu-central", "us-east", "ap-south"][n % 3] as string;
  return { id: name, region, zone: "a", client: `${host}:7400`, peer: `${host}:7401`, proto: "1-1" };
}

/** Measures an idle pool in which all members are real machines that know each other.
 *  @param hashes false: members don't know hashes of tables, like serf agents */
export function idle(members: number, minutes: number, seed: number, hashes = true): Idle {
  const meter = new ByteMeter(() => true);
  const options = { seed, meter, metaOf, ...(!hashes && { sha256: null }) };
  return measured(Pool.full(members, options), meter, members, minutes);
}

/** Measures a pool of thousands of members, whose tables don't all fit in memory. Only `sampled` members are complete, and only
 *  what they send counts. The others run the same machine but know only the sampled ones. Their intervals are longer in
 *  proportion, so that they probe and sync with each sampled member as often as in the full pool. Where hashes of tables are compared,
 *  they send the hash of the last whole table. */
export function idleSampled(members: number, sampled: number, minutes: number, seed: number, hashes = true): Idle {
  const isSampled = (name: string): boolean => Number(name.slice(1)) < sampled;
  const meter = new ByteMeter(isSampled);
  const options: PoolOptions = { seed, meter, metaOf, ...(!hashes && { sha256: null }) };
  const pool = new Pool(options);
  let lastTableHash: Uint8Array = EMPTY_BYTES;
  const rarer = (members - 1) / sampled;
  const scaleOfFew = pushPullMs(LAN, sampled + 1) / LAN.pushPullIntervalMs;
  const standIn: StartOptions = {
    ...(hashes && { sha256: () => lastTableHash }),
    membersMax: sampled + 1,
    profile: {
      probeIntervalMs: LAN.probeIntervalMs * rarer,
      pushPullIntervalMs: (pushPullMs(LAN, members) * rarer) / scaleOfFew,
    },
  };
  const keepingHash = (bytes: Uint8Array): Uint8Array => {
    lastTableHash = kitHash(bytes);
    return lastTableHash;
  };
  const complete: StartOptions = hashes ? { sha256: keepingHash } : {};
  for (let i = 0; i < members; i++) pool.start(`n${i}`, isSampled(`n${i}`) ? complete : standIn);
  const { names } = pool;
  const few = names.filter(isSampled);
  pool.fill((name) => (isSampled(name) ? names : [...few, name]));
  return measured(pool, meter, sampled, minutes);
}

function measured(pool: Pool, meter: ByteMeter, senders: number, minutes: number): Idle {
  pool.run(60_000); // let probing reach its steady state
  meter.runs = true;
  pool.run(minutes * 60_000);
  if (pool.log.length > 0) throw new Error(`not idle: ${pool.log[0]?.event.kind}`);
  const memberSeconds = senders * minutes * 60;
  return {
    packetsPerSecond: meter.packets / memberSeconds,
    udpBytesPerSecond: meter.udpBytes / memberSeconds,
    tableBytesPerSecond: meter.tableBytes / memberSeconds,
  };
}
