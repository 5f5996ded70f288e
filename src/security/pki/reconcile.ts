import type { MemberCertificate, Security } from "../../core/metadata/schemas.ts";
import type { Lifetime } from "./certificates.ts";

// The pure half of credential rotation: it compares what a node holds with the agreed state.

/** The certificates and keys that a node has, by the hashes that the cluster uses for them. */
export interface HeldCredentials {
  /** Null: the node has none, or one from an authority that the cluster doesn't know. */
  readonly certificate: (Lifetime & { readonly key: string; readonly authority: string }) | null;
  readonly trusted: readonly string[];
  readonly authorityKeys: readonly string[];
  /** In the order of the keyring. */
  readonly gossipKeys: readonly string[];
  /** All gossip keys that the node has, also those that it doesn't use yet. */
  readonly knownGossipKeys: readonly string[];
}

export interface ReconcileInputs {
  /** What the cluster knows about the node's certificate. */
  readonly registered: MemberCertificate | undefined;
  readonly isVoter: boolean;
  readonly nowMs: number;
  /** Lifetime of new certificates. */
  readonly lifeMs: number;
  /** When the newest authority ends: no certificate is valid for longer. */
  readonly authorityUntilMs: number;
  /** True if clients call the node by names that its certificate doesn't have. */
  readonly isRenamed: boolean;
  /** True if the certificate isn't valid yet but a new one would be: it was made by a clock that was ahead. */
  readonly isEarly: boolean;
}

export interface ReconcileActions {
  /** The authorities to trust from now on; null: no change. */
  readonly trust: readonly string[] | null;
  /** The new keyring, with those of its keys that the node has; null: no change. */
  readonly gossipKeys: readonly string[] | null;
  /** `replace`: get a new certificate with a new key. `renew`: get one for the same key. */
  readonly certificate: "good" | "renew" | "replace";
  /** What this node lacks, so that it has to ask another member. */
  readonly lacks: { readonly gossipKey: boolean; readonly authorityKey: boolean };
  /** What the node must tell the others about its certificate; null if they know it. */
  readonly register: MemberCertificate | null;
}

/** What a node has to do to match what its cluster has agreed on. */
export function reconcileActionsOf(agreed: Security, held: HeldCredentials, around: ReconcileInputs): ReconcileActions {
  const trusted = agreed.authorities.filter((one) => one.trusted).map(({ key }) => key);
  const { now, next, last } = agreed.gossipKeys;
  const ring = [now, next, last].filter((key) => key !== null);
  const has = (key: string): boolean => held.gossipKeys.includes(key) || held.knownGossipKeys.includes(key);
  // Without the one in use the old ones are all that others may still understand.
  const wanted = has(now) ? ring.filter(has) : held.gossipKeys;
  const newest = agreed.authorities[0]?.key ?? "";
  return {
    trust: isSame(trusted, held.trusted) ? null : trusted,
    gossipKeys: isSame(wanted, held.gossipKeys) ? null : wanted,
    certificate: stateOf(agreed, held, newest, around),
    lacks: {
      gossipKey: !ring.every(has),
      authorityKey: around.isVoter && !held.authorityKeys.includes(newest),
    },
    register: unregistered(agreed, held, around),
  };
}

function stateOf(
  { generation }: Security,
  { certificate }: HeldCredentials,
  newest: string,
  { registered, nowMs, lifeMs, authorityUntilMs, isRenamed, isEarly }: ReconcileInputs,
): ReconcileActions["certificate"] {
  if (certificate === null) return "replace";
  if (registered?.key === certificate.key && registered.generation < generation) return "replace";
  const isLate = certificate.untilMs - nowMs < lifeMs / 2 && certificate.untilMs < authorityUntilMs;
  return isLate || isRenamed || isEarly || certificate.authority !== newest ? "renew" : "good";
}

/** What to register about the certificate; null if the others know it. If they don't know its key yet, the key counts as made for
 *  the present generation. */
function unregistered(
  { generation }: Security,
  { certificate }: HeldCredentials,
  { registered }: ReconcileInputs,
): MemberCertificate | null {
  if (certificate === null) return null;
  const { key, authority, fromMs, untilMs } = certificate;
  if (registered?.key === key && registered.untilMs === untilMs && registered.authority === authority) return null;
  return {
    key,
    authority,
    generation: registered?.key === key ? registered.generation : generation,
    fromMs,
    untilMs,
  };
}

function isSame(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((key, i) => key === b[i]);
}
