import type { GossipHost } from "../../../gossip/drivers/gossip-host.ts";
import type { Security } from "../../core/metadata/schemas.ts";
import { fromBase64, toBase64, toHex } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Authority, Subject } from "./authority.ts";
import { certificatesIn, isIssuedBy, keyOf, keyOfPrivate, lifetimeOf, pemOf, privateKeysIn } from "./certificates.ts";
import type { Keychain, StoredCredentials } from "./keychain.ts";
import type { HeldCredentials } from "./reconcile.ts";
import type { Secrets } from "./rpc.ts";

// The credential store of a node, which rotation.ts keeps up to date.

/** Limit on pending gossip keys. Other members use at most three keys, and also forward keys that they received. */
const NEW_KEYS_MAX = 16;
const NO_CREDENTIALS: StoredCredentials = {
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

/** A node's certificates and secrets, on its disk and in its gossip keyring. */
export class CredentialStore {
  readonly #parts: CredentialStoreParts;
  #stored: StoredCredentials;
  /** Gossip keys that were received or generated here and aren't in a keyring yet: base64 by hash. */
  readonly #newGossipKeys = new Map<string, string>();

  constructor(parts: CredentialStoreParts) {
    this.#parts = parts;
    this.#stored = parts.keychain.read() ?? NO_CREDENTIALS;
  }

  get stored(): StoredCredentials {
    return this.#stored;
  }

  /** The newest authority, if this node has its key; otherwise null. */
  get issuer(): Authority | null {
    const [certificate] = certificatesIn(this.#stored.authorities);
    if (certificate === undefined) return null;
    const publicKeyHash = keyOf(certificate);
    const key = privateKeysIn(this.#stored.authorityKeys).find(
      (privateKey) => keyOfPrivate(privateKey) === publicKeyHash,
    );
    return key === undefined ? null : { certificate, key };
  }

  /** The stored credentials as hashes, which is how the cluster identifies certificates and keys. */
  held(agreed: Security): HeldCredentials {
    const { certificate, authorities: trusted, authorityKeys } = this.#stored;
    return {
      certificate: certificate === "" ? null : describeCertificate(certificate, agreed),
      trusted: certificatesIn(trusted).map(keyOf),
      authorityKeys: privateKeysIn(authorityKeys).map(keyOfPrivate),
      gossipKeys: this.gossipKeys.map((key) => this.#hashOf(key)),
      knownGossipKeys: [...this.#knownGossipKeys.keys()],
    };
  }

  /** Base64; the first key encrypts. */
  get gossipKeys(): readonly string[] {
    const keys = this.#parts.gossip()?.ownKeys() ?? [];
    return keys.length > 0 ? keys.map(toBase64) : this.#stored.gossipKeys;
  }

  /** The secrets in use that may be shared with another member. Only voters get the private keys of authorities. */
  secretsFor(isVoter: boolean, { authorities, gossipKeys }: Security): Secrets {
    const wanted = Object.values(gossipKeys);
    const trusted = authorities.flatMap((authority) => (authority.trusted ? [authority.key] : []));
    const keys = isVoter ? privateKeysIn(this.#stored.authorityKeys) : [];
    return {
      gossipKeys: [...this.#knownGossipKeys].flatMap(([hash, key]) => (wanted.includes(hash) ? [key] : [])),
      authorityKeys: keys.filter((key) => trusted.includes(keyOfPrivate(key))).join(""),
    };
  }

  /** All gossip keys that this node knows, by hash. */
  get #knownGossipKeys(): ReadonlyMap<string, string> {
    // Include the keys on disk: gossip may have started with an older keyring.
    const used = [...this.gossipKeys, ...this.#stored.gossipKeys];
    return new Map([...this.#newGossipKeys, ...used.map((key) => [this.#hashOf(key), key] as const)]);
  }

  learn({ gossipKeys, authorityKeys }: Secrets): void {
    for (const key of gossipKeys) this.#rememberNew(this.#hashOf(key), key);
    const known = new Set(privateKeysIn(this.#stored.authorityKeys));
    const others = privateKeysIn(authorityKeys).filter((key) => !known.has(key));
    if (others.length > 0) this.#save({ authorityKeys: [...others, ...known].join("") });
  }

  /** @returns the hash of a new key that no other member has yet */
  makeGossipKey(): string {
    const key = toBase64(this.#parts.env.secretBytes(32));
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

  /** Throws Error if the change can't be written to disk, as do all methods below. */
  setGossipKeys(hashes: readonly string[]): void {
    const known = this.#knownGossipKeys;
    const ring = hashes.flatMap((hash) => known.get(hash) ?? []);
    this.#save({ gossipKeys: ring });
    const gossip = this.#parts.gossip();
    if (gossip && gossip.ownKeys().length > 0) gossip.setOwnKeys(ring.map(fromBase64));
    for (const hash of hashes) this.#newGossipKeys.delete(hash);
  }

  /** Trusts exactly these authorities, and forgets the private keys of others.
   *  @param hashes of the authorities' public keys */
  trust(hashes: readonly string[], { authorities }: Security): void {
    const trusted = authorities.filter(({ key }) => hashes.includes(key));
    const keys = privateKeysIn(this.#stored.authorityKeys).filter((key) => hashes.includes(keyOfPrivate(key)));
    this.#save({
      authorities: trusted.map(({ certificate }) => pemOf(certificate)).join(""),
      authorityKeys: keys.join(""),
    });
  }

  /** Saves the first authority and gossip key of a cluster that has had no security so far. */
  bootstrap(authority: Authority, gossipKey: string): void {
    const { certificate: authorities, key: authorityKeys } = authority;
    const gossipKeys = [this.#knownGossipKeys.get(gossipKey) ?? ""];
    this.#save({ ...NO_CREDENTIALS, authorities, authorityKeys, gossipKeys, takesPlain: true });
  }

  setPlain(takesPlain: boolean): void {
    this.#save({ takesPlain });
  }

  /** Uses this certificate from now on.
   *  @param key the certificate's private key */
  installCertificate(certificate: string, key: string): void {
    this.#save({ certificate, key });
  }

  #save(changed: Partial<StoredCredentials>): void {
    const next = { ...this.#stored, ...changed };
    this.#parts.keychain.keep(next);
    this.#stored = next;
    void this.#parts.env.certificates?.checkFiles();
  }

  #hashOf(gossipKey: string): string {
    return toHex(this.#parts.env.sha256(fromBase64(gossipKey)));
  }
}

/** Describes a certificate as the cluster registers it. Null if the cluster doesn't know the authority that issued it. */
export function describeCertificate(certificate: string, { authorities }: Security): HeldCredentials["certificate"] {
  const issuer = authorities.find((authority) => isIssuedBy(pemOf(authority.certificate), certificate));
  return issuer ? { key: keyOf(certificate), authority: issuer.key, ...lifetimeOf(certificate) } : null;
}

/** Issues a node's certificate, and appends the cross-signed certificates that chain its authority to older authorities. */
export async function issueWith(issuer: Authority, subject: Subject, agreed: Security | null): Promise<string> {
  const { issue } = await import("./authority.ts");
  const bridges = agreed?.authorities.flatMap(({ bridge }) => (bridge === null ? [] : pemOf(bridge))) ?? [];
  return issue(issuer, subject) + bridges.join("");
}
