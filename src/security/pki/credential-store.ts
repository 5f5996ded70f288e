import type { GossipHost } from "../../../gossip/drivers/gossip-host.ts";
import { fromBase64, toBase64, toHex } from "../../core/kernel/bytes.ts";
import type { Security } from "../../core/metadata/schemas.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Authority, Subject } from "./authority.ts";
import { certificatesIn, isFrom, keyOf, keyOfPrivate, lifetimeOf, pemOf, privateKeysIn } from "./certificates.ts";
import type { Keychain, StoredCredentials } from "./keychain.ts";
import type { HeldCredentials } from "./reconcile.ts";
import type { Secrets } from "./rpc.ts";

// The credential store of a node, which rotation.ts keeps up to date.

/** Most new keys that are remembered: other members use at most three, and pass on keys that they got. */
const NEW_KEYS_MAX = 16;
const NOTHING: StoredCredentials = {
  certificate: "",
  key: "",
  authorities: "",
  authorityKeys: "",
  gossipKeys: [],
  takesPlain: false,
};

export interface CredentialStoreParts {
  readonly env: Pick<Env, "sha256" | "secretBytes" | "certificates">;
  readonly keychain: Keychain;
  readonly gossip: () => Pick<GossipHost, "ownKeys" | "setOwnKeys"> | null;
}

/** The certificates and secrets that a node has, on its disk and in its gossip's keyring. */
export class CredentialStore {
  readonly #o: CredentialStoreParts;
  #kept: StoredCredentials;
  /** Gossip keys that arrived or were made here and aren't in a keyring yet: base64 by hash. */
  readonly #newGossipKeys = new Map<string, string>();

  constructor(parts: CredentialStoreParts) {
    this.#o = parts;
    this.#kept = parts.keychain.read() ?? NOTHING;
  }

  get kept(): StoredCredentials {
    return this.#kept;
  }

  /** The newest authority, if this node has its key; otherwise null. */
  get issuer(): Authority | null {
    const [certificate] = certificatesIn(this.#kept.authorities);
    if (certificate === undefined) return null;
    const own = keyOf(certificate);
    const key = privateKeysIn(this.#kept.authorityKeys).find((one) => keyOfPrivate(one) === own);
    return key === undefined ? null : { certificate, key };
  }

  /** The same by hashes, as the cluster names certificates and keys. */
  held(agreed: Security): HeldCredentials {
    const { certificate, authorities: trusted, authorityKeys } = this.#kept;
    return {
      certificate: certificate === "" ? null : factsOf(certificate, agreed),
      trusted: certificatesIn(trusted).map(keyOf),
      authorityKeys: privateKeysIn(authorityKeys).map(keyOfPrivate),
      gossipKeys: this.gossipKeys.map((key) => this.#hashOf(key)),
      knownGossipKeys: [...this.#knownGossipKeys.keys()],
    };
  }

  /** Base64; the first key encrypts. */
  get gossipKeys(): readonly string[] {
    const keys = this.#o.gossip()?.ownKeys() ?? [];
    return keys.length > 0 ? keys.map(toBase64) : this.#kept.gossipKeys;
  }

  /** The secrets in use that another member may have. */
  secretsFor(isVoter: boolean, { authorities, gossipKeys }: Security): Secrets {
    const wanted = Object.values(gossipKeys);
    const trusted = authorities.flatMap((one) => (one.trusted ? [one.key] : []));
    const keys = isVoter ? privateKeysIn(this.#kept.authorityKeys) : [];
    return {
      gossipKeys: [...this.#knownGossipKeys].flatMap(([hash, key]) => (wanted.includes(hash) ? [key] : [])),
      authorityKeys: keys.filter((key) => trusted.includes(keyOfPrivate(key))).join(""),
    };
  }

  /** All gossip keys that this node knows, by hash. */
  get #knownGossipKeys(): ReadonlyMap<string, string> {
    // Those on the disk, too: gossip may have begun with the ones before.
    const used = [...this.gossipKeys, ...this.#kept.gossipKeys];
    return new Map([...this.#newGossipKeys, ...used.map((key) => [this.#hashOf(key), key] as const)]);
  }

  learn({ gossipKeys, authorityKeys }: Secrets): void {
    for (const key of gossipKeys) this.#rememberNew(this.#hashOf(key), key);
    const known = new Set(privateKeysIn(this.#kept.authorityKeys));
    const others = privateKeysIn(authorityKeys).filter((key) => !known.has(key));
    if (others.length > 0) this.#keep({ authorityKeys: [...others, ...known].join("") });
  }

  /** @returns the hash of a new key that no other member has yet */
  makeGossipKey(): string {
    const key = toBase64(this.#o.env.secretBytes(32));
    const hash = this.#hashOf(key);
    this.#rememberNew(hash, key);
    return hash;
  }

  #rememberNew(hash: string, key: string): void {
    this.#newGossipKeys.delete(hash);
    this.#newGossipKeys.set(hash, key);
    const [oldest] = this.#newGossipKeys.keys();
    if (oldest !== undefined && this.#newGossipKeys.size > NEW_KEYS_MAX) this.#newGossipKeys.delete(oldest);
  }

  /** Throws Error if the disk doesn't accept the change. So do all methods below. */
  setGossipKeys(hashes: readonly string[]): void {
    const known = this.#knownGossipKeys;
    const ring = hashes.flatMap((hash) => known.get(hash) ?? []);
    this.#keep({ gossipKeys: ring });
    const gossip = this.#o.gossip();
    if (gossip && gossip.ownKeys().length > 0) gossip.setOwnKeys(ring.map(fromBase64));
    for (const hash of hashes) this.#newGossipKeys.delete(hash);
  }

  /** Trusts exactly these authorities, and forgets the private keys of others.
   *  @param hashes of the authorities' public keys */
  trust(hashes: readonly string[], { authorities }: Security): void {
    const trusted = authorities.filter(({ key }) => hashes.includes(key));
    const keys = privateKeysIn(this.#kept.authorityKeys).filter((key) => hashes.includes(keyOfPrivate(key)));
    this.#keep({
      authorities: trusted.map(({ certificate }) => pemOf(certificate)).join(""),
      authorityKeys: keys.join(""),
    });
  }

  /** Saves everything that a cluster without security needs to get it. */
  found(authority: Authority, gossipKey: string): void {
    const { certificate: authorities, key: authorityKeys } = authority;
    const gossipKeys = [this.#knownGossipKeys.get(gossipKey) ?? ""];
    this.#keep({ ...NOTHING, authorities, authorityKeys, gossipKeys, takesPlain: true });
  }

  setPlain(takesPlain: boolean): void {
    this.#keep({ takesPlain });
  }

  /** Uses this certificate from now on.
   *  @param key the certificate's private key */
  showFromNow(certificate: string, key: string): void {
    this.#keep({ certificate, key });
  }

  #keep(changed: Partial<StoredCredentials>): void {
    const next = { ...this.#kept, ...changed };
    this.#o.keychain.keep(next);
    this.#kept = next;
    void this.#o.env.certificates?.look();
  }

  #hashOf(gossipKey: string): string {
    return toHex(this.#o.env.sha256(fromBase64(gossipKey)));
  }
}

/** What the cluster knows of a node's certificate. Null if it is from an authority that the cluster doesn't know. */
export function factsOf(certificate: string, { authorities }: Security): HeldCredentials["certificate"] {
  const from = authorities.find((one) => isFrom(pemOf(one.certificate), certificate));
  return from ? { key: keyOf(certificate), authority: from.key, ...lifetimeOf(certificate) } : null;
}

/** Issues a node's certificate, and adds the certificates that lead from its authority to older ones. */
export async function issueWith(issuer: Authority, subject: Subject, agreed: Security | null): Promise<string> {
  const { issue } = await import("./authority.ts");
  const bridges = agreed?.authorities.flatMap(({ bridge }) => (bridge === null ? [] : pemOf(bridge))) ?? [];
  return issue(issuer, subject) + bridges.join("");
}
