import { InputError } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { parseActorId, startOfActor } from "../../src/kernel/ids.ts";
import type { Address, Env } from "../../src/runtime/env/env.ts";
import { isName, parseSeed } from "../discovery/notation.ts";
import {
  Envelope,
  ipToBytes,
  isLoopback,
  isWildcard,
  Keyring,
  type MemberEvent,
  type Profile,
  profileProblems,
} from "../index.ts";
import type { LookupConfig } from "./seed-finder.ts";

// The options of the gossip driver, and their validation before any socket is bound.

/** The parts of an Env that gossip needs. */
export type GossipEnv = Pick<Env, "clock" | "timers" | "rng" | "network" | "disk" | "aead" | "sha256" | "log">;

export interface GossipConfig {
  /** This member's name in the pool: the node's id. */
  readonly name: string;
  /** Address to listen on, for UDP and TCP. Port 0 takes any port that is free for both. */
  readonly bind: Address;
  /** The address to advertise to others. Needed if `bind` is a wildcard. A name is resolved, because members know each other by IPs. */
  readonly advertise?: Address;
  /** The cluster's name. Packets with another name are dropped unread. It may be empty only on loopback. */
  readonly label: string;
  /** Compresses packets and streams if that makes them shorter. */
  readonly compress: boolean;
  /** AES keys of 16, 24 or 32 bytes. Without keys, gossip isn't encrypted. All members have the same keys; the first one
   *  encrypts. */
  readonly keys: readonly Uint8Array[];
  /** False accepts, or sends, unencrypted gossip although there are keys. Used while a pool switches to encryption. */
  readonly verifyIncoming: boolean;
  readonly verifyOutgoing: boolean;
  /** One of `PROFILES`, or a changed copy of one. */
  readonly profile: Profile;
  /** Addresses of members, and sources in which to look them up (discovery/notation.ts). This member's own address may be among them. */
  readonly seeds: readonly string[];
  readonly lookups: LookupConfig;
  /** Addresses that members had in an earlier run of this node. Unusable ones are left out. */
  readonly remembered?: readonly string[];
}

export interface GossipOptions {
  readonly env: GossipEnv;
  readonly config: GossipConfig;
  /** This member's tags, at most 512 bytes when encoded. If there is an `actor`, it gives the start time from which incarnations
   *  count. */
  readonly meta: ReadonlyMap<string, string>;
  readonly onEvent: (event: MemberEvent) => void;
}

/** In a full table, even rows with the largest names and metadata fit in one push/pull message. */
export const MEMBERS_MAX = 8192;
const SEEDS_MAX = 64;
export function checkConfig(config: GossipConfig): void {
  const { name, bind, advertise, label, keys, seeds } = config;
  const nameBytes = utf8(name).length;
  if (nameBytes === 0 || nameBytes > 255)
    throw new InputError("bad-gossip-name", "a gossip name must have 1 to 255 bytes of UTF-8");
  // Pools merge by accident when an address is used again by another cluster.
  if (label === "" && keys.length === 0 && !isLoopback(bind.host))
    throw new InputError("gossip-label-required", `gossip on ${bind.host} needs a label (the cluster's name) or keys`);
  const { host } = advertise ?? bind;
  if (isWildcard(host) || (ipToBytes(host) === undefined && !isName(host)))
    throw new InputError(
      "gossip-advertise-required",
      `other members can't reach ${host}: set gossip.advertise to this member's IP or name`,
    );
  const [problem] = profileProblems(config.profile);
  if (problem !== undefined) throw new InputError("bad-gossip-profile", problem);
  if (seeds.length > SEEDS_MAX)
    throw new InputError(
      "too-many-seeds",
      `there are ${seeds.length} gossip seeds, but at most ${SEEDS_MAX} are allowed`,
    );
}

export function envelopeOf({ env, config }: GossipOptions): Envelope {
  const { label, compress, keys, verifyIncoming, verifyOutgoing } = config;
  const keyring = keys.length > 0 ? new Keyring(env.aead, keys) : undefined;
  return new Envelope({ label, compress, keyring, verifyIncoming, verifyOutgoing });
}

export function usableAddress(text: string): Address[] {
  try {
    const source = parseSeed(text);
    return source.kind === "static" ? [source.address] : [];
  } catch (error) {
    if (error instanceof InputError) return [];
    throw error;
  }
}

/** When this run started: the time in the `actor` tag, if there is one. Throws InputError for a malformed actor. */
export function startOf(meta: ReadonlyMap<string, string>, env: GossipEnv): number {
  const actor = meta.get("actor");
  return actor === undefined ? env.clock.wallMs() : startOfActor(parseActorId(actor));
}
