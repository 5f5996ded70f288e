// The public interface of the gossip library, `starlingdb/gossip`: `joinPool` starts a SWIM member on real sockets. The state machine
// alone, without clock and sockets, is `starlingdb/gossip/machine`.

import { parseAesKey } from "../../src/kernel/aead.ts";
import { type Log, parseAddress } from "../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { PROFILES, type Profile, type ProfileName } from "../index.ts";
import { type GossipHost, type LookupConfig, type MemberEvent, startGossip } from "./gossip-host.ts";

export { InputError } from "../../src/kernel/assert.ts";
export { estimatedRttMs, PROFILES, type Profile, type ProfileName } from "../index.ts";
export type {
  GossipFigures,
  GossipHost,
  KeyOperation,
  KeyReport,
  LookupConfig,
  Member,
  MemberEvent,
} from "./gossip-host.ts";

export interface PoolOptions {
  /** Unique in the pool; 1 to 255 characters. */
  readonly name: string;
  /** `host:port` for UDP and TCP; 127.0.0.1:7946 by default. Port 0 takes any free port. Outside loopback, a label or keys are
   *  required. */
  readonly bind?: string;
  /** The address to advertise to other members (`host:port`), if it differs from `bind`. */
  readonly advertise?: string;
  /** `host:port` of any members, or sources in which to look them up (docs/operate/gossip.md, Seeds and discovery). The pool never stops
   *  trying them. */
  readonly seeds?: readonly string[];
  /** How to reach DNS and registries, if seeds need requests. */
  readonly lookups?: Partial<LookupConfig>;
  /** Information about this member for the others, at most 512 bytes when encoded. Serf calls it tags. */
  readonly tags?: Readonly<Record<string, string>>;
  /** The pool's name. Packets with another name are dropped unread. */
  readonly label?: string;
  /** AES keys of 16, 24 or 32 bytes, in base64. The first one encrypts; all of them decrypt. */
  readonly keys?: readonly string[];
  /** `lan` by default. All members should have the same profile. */
  readonly profile?: ProfileName | Profile;
  readonly onEvent?: (event: MemberEvent) => void;
  /** By default nothing is logged. */
  readonly log?: Log;
}

/** Starts a member, and keeps trying to join the seeds in the background. `members()` and `onEvent` show whether any seed
 *  responds. Rejects with InputError if an option is unusable or the address can't be bound.
 *
 *  `const pool = await joinPool({ name: "a", seeds: ["127.0.0.1:7000"] })` … `await pool.leave(); await pool.close()` */
export async function joinPool(options: PoolOptions): Promise<GossipHost> {
  const { name, bind = "127.0.0.1:7946", advertise, seeds = [], tags = {}, label = "", keys = [] } = options;
  const { profile = "lan", onEvent = () => {}, log = SILENT, lookups } = options;
  return startGossip({
    env: makeRealEnv({ log }),
    config: {
      name,
      bind: parseAddress(bind),
      ...(advertise !== undefined && { advertise: parseAddress(advertise) }),
      label,
      compress: true,
      keys: keys.map(parseAesKey),
      verifyIncoming: true,
      verifyOutgoing: true,
      profile: typeof profile === "string" ? PROFILES[profile] : profile,
      seeds,
      lookups: { ...LOOKUPS, ...lookups },
    },
    meta: new Map(Object.entries(tags)),
    onEvent,
  });
}

/** The defaults suit a pod in Kubernetes. */
const LOOKUPS: LookupConfig = {
  dnsServer: null,
  consulToken: "",
  kubernetesApi: { host: "kubernetes.default.svc", port: 443 },
  kubernetesCredentials: "/var/run/secrets/kubernetes.io/serviceaccount",
};

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => SILENT };
