import { DEFAULT_KEY } from "../../core/metadata/default-key.ts";
import { eraOf } from "../../core/metadata/dropped-keys.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store, StoredRow } from "../../storage/store.ts";
import { StoreFailedError } from "../../storage/store.ts";
import type { Replica } from "../replica.ts";
import { isTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { OldValues } from "./backfill.ts";
import { EncryptedStore } from "./encrypted-store.ts";
import { isEncrypted, kindOfEntry, kindOfRow, open } from "./envelope.ts";
import { backfill, type KeptKey, plainIsLeftIn, updated } from "./kept-keys.ts";
import { type Among, KeyRpc, type KeyState, type KeyStateOf } from "./key-rpc.ts";
import { type AgreedKey, countKeys, KeyWrapping, noKey } from "./key-wrapping.ts";
import { Keyring } from "./keyring.ts";

// The life cycle of the buckets' data keys in one replica, from agreement to destruction.

export type { AgreedKey, Among, KeyStateOf };

const SAVED = "bucket.keys";
/** The setting with the revision of released keys that the saved keys reflect. */
export const SAVED_RELEASES = "bucket.key-releases";
const RETRY_MS = 1_000;
/** The pause between two backfill steps, because client requests have priority. */
const PAUSE_MS = 5;
const UNLISTED =
  "the cluster's configuration lacks this bucket's key, so other nodes may store its values in plain text: run `starling bucket encrypt`, which lists the key again";
const REPLACED =
  "has another key in the cluster's configuration than the one that encrypts its values here: keep a copy of the data directory, and start the node with an empty one";
const STEPS: readonly KeyState["state"][] = ["plain", "encrypting", "encrypted", "destroyed"];

/** The keys that the control plane has committed, including the default key. */
export interface AgreedKeys {
  readonly bucketKeys: ReadonlyMap<string, AgreedKey>;
  /** Rises when the key of a dropped bucket expires or is released (core/metadata/dropped-keys.ts). */
  readonly releases?: number;
}

export interface Agreement {
  readonly state: AgreedKeys | null;
  onChange(listener: () => void): unknown;
  /** Saves the committed state for the next start. Resolves with false if the disk is full. */
  keep(): Promise<boolean>;
}

type Host = Pick<Replica, "peerListener" | "owners" | "readiness" | "followerRpc" | "remember" | "alone">;

/** Manages the bucket keys of one replica. It unwraps committed keys, saves them wrapped for the next start, and
 *  forgets destroyed keys. */
export class BucketKeys {
  readonly #env: Env;
  readonly #fail: (reason: string) => void;
  readonly #keyring: Keyring;
  readonly #wrapping: KeyWrapping;
  /** The keys as they are saved. */
  readonly #known = new Map<string, KeptKey>();
  /** Buckets whose key was destroyed, each with the cleanup that remains for the operator. */
  readonly #destroyed = new Map<string, string | null>();
  /** Buckets whose key was destroyed, and whose wrapping keys this node has tried to destroy. */
  readonly #cleanedUp = new Set<string>();
  /** Buckets whose unlisted key this run has reported. */
  readonly #reported = new Set<string>();
  readonly #backfilling = new Set<string>();
  #stores: Pick<OldValues, "inner" | "store"> | null = null;
  #replica: Host | null = null;
  #agreement: Agreement | null = null;
  #keyRpc: KeyRpc | null = null;
  #isStopped = false;
  /** The wrapped default key, once it is on disk and in use. */
  #savedDefault: string | null = null;
  #following: Promise<void> = Promise.resolve();
  #next: AgreedKeys | null = null;
  #releases = 0;
  /** The keys of this node's other replicas. The node's responses about a bucket cover these replicas, too. */
  ofShards: () => readonly BucketKeys[] = () => [];

  constructor(env: Env, fail: (reason: string) => void) {
    this.#env = env;
    this.#fail = fail;
    this.#keyring = new Keyring(env);
    this.#wrapping = new KeyWrapping(env);
  }

  /** Wraps `store` in a store that encrypts bodies. Its `load` rejects with an InputError if the key of a bucket is
   *  unavailable. */
  over(store: Store): Store {
    const encrypted = new EncryptedStore(store, this.#keyring, (settings) => this.#restore(settings));
    this.#stores = { inner: store, store: encrypted };
    return encrypted;
  }

  /** Converts a log entry from a backup, which has the on-disk form, to the form that nodes send. If the bucket's key
   *  was destroyed, the entry has no values. Throws InputError `no-bucket-key`. */
  openEntry(body: Uint8Array): Uint8Array {
    if (!isEncrypted(body)) return body;
    const kind = kindOfEntry(body);
    const decrypted = open(this.#keyring, kind, body);
    if (decrypted) return decrypted;
    throw noKey(kind.bucket, "a change in the backup can't be decrypted without the right key");
  }

  /** Like `openEntry`, for the body of a row. */
  openRow(row: StoredRow): Uint8Array {
    const kind = isEncrypted(row.body) && kindOfRow(row);
    const decrypted = kind ? open(this.#keyring, kind, row.body) : row.body;
    if (decrypted) return decrypted;
    throw noKey(row.bucket, "a record can't be decrypted without the right key");
  }

  serve(replica: Host, plane: Agreement): void {
    this.#replica = replica;
    this.#agreement = plane;
    replica.owners.destroyed = new Set(this.#destroyed.keys());
    replica.owners.keys.here = this.#count();
    replica.peerListener.agreedKeys = () => countKeys(plane.state?.bucketKeys.values() ?? [], plane.state?.releases);
    // The first holders of a new shard have no peer yet to learn of keys from, and must not store plaintext in the
    // meantime.
    replica.owners.keys.recordReport(replica.peerListener.ownHello.node, replica.peerListener.agreedKeys());
    this.#keyRpc = new KeyRpc(
      replica,
      this.#wrapping,
      (bucket) => this.#stateAtNode(bucket),
      (bucket) => this.#unlistedKey(bucket),
    );
    for (const bucket of this.#known.keys()) void this.#encryptOld(bucket);
    const follow = (): void => {
      if (plane.state) this.#follow(plane.state);
    };
    follow();
    plane.onChange(follow);
  }

  /** Stops all work at its next step. A shard can close its store while the node keeps running. */
  stop(): void {
    this.#isStopped = true;
  }

  /** The wrapped keys as this node saves them, for backups; null if no bucket has a key. */
  get kept(): string | null {
    return this.#known.size === 0 ? null : JSON.stringify([...this.#known.values()]);
  }

  async #restore(settings: ReadonlyMap<string, string>): Promise<void> {
    this.#releases = Number(settings.get(SAVED_RELEASES) ?? 0);
    this.#keyring.hasReleased = this.#releases > 0;
    const saved = settings.get(SAVED);
    if (saved === undefined) return;
    for (const key of JSON.parse(saved) as KeptKey[]) {
      this.#known.set(key.bucket, key);
      const dataKey = await this.#wrapping.unwrap(key);
      if (dataKey) this.#keyring.hold(key.bucket, dataKey);
      else this.#forget(key.bucket);
      this.#deriveIfDefault(key);
    }
  }

  #deriveIfDefault({ exempt, wrapped }: AgreedKey): void {
    if (!exempt) return;
    this.#keyring.deriveExcept(exempt);
    this.#savedDefault = wrapped;
  }

  #forget(bucket: string): void {
    this.#keyring.destroy(bucket);
    this.#destroyed.set(bucket, null);
  }

  /** Applies the committed keys. A node that can't apply them stops. */
  #follow(agreed: AgreedKeys): void {
    const isBusy = this.#next !== null;
    this.#next = agreed;
    if (isBusy) return;
    this.#following = this.#following.then(async () => {
      const { bucketKeys, releases = 0 } = this.#next ?? agreed;
      this.#next = null;
      // A state that is older than this replica's disk has keys that are gone.
      if (releases < this.#releases) return;
      await this.#noteUnlisted(bucketKeys, releases);
      if (releases > this.#releases) await this.#release(bucketKeys, releases);
      for (const key of bucketKeys.values()) await this.#applyKey(key);
      if (this.#replica) this.#replica.owners.keys.here = this.#count();
    });
    this.#following.catch((error: unknown) => {
      if (this.#isStopped) return;
      if (error instanceof InputError) this.#fail(error.message);
      // A stopping node saves nothing more, and a storage failure is reported where it happened.
      else if (!(error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
    });
  }

  /** An unlisted key doesn't count, or it could make up for a committed key that this replica is missing. */
  #count(): number {
    const listed = [...this.#known.values()].filter(({ isUnlisted }) => !isUnlisted);
    return countKeys(listed, this.#releases);
  }

  /** Marks the keys that the state lacks although no release explains that, and reports them once in each run. */
  async #noteUnlisted(agreed: AgreedKeys["bucketKeys"], releases: number): Promise<void> {
    const mayBeReleased = releases > this.#releases && eraOf(releases) === eraOf(this.#releases);
    for (const { isUnlisted: wasUnlisted = false, ...key } of [...this.#known.values()]) {
      const { bucket, fingerprint, wrapped } = key;
      const isMissing = bucket !== DEFAULT_KEY && agreed.get(bucket)?.fingerprint !== fingerprint;
      const isUnlisted = isMissing && wrapped !== null && (wasUnlisted || !mayBeReleased);
      if (isUnlisted && agreed.has(bucket)) throw new InputError("no-bucket-key", `bucket ${bucket} ${REPLACED}`);
      if (isUnlisted !== wasUnlisted) await this.#save(isUnlisted ? { ...key, isUnlisted } : key);
      if (!isUnlisted || this.#reported.has(bucket)) continue;
      this.#reported.add(bucket);
      this.#env.log.warn("bucket.key-unlisted", { bucket, reason: UNLISTED });
    }
  }

  /** The bucket's key, if only replicas of this node still have it. */
  #unlistedKey(bucket: string): AgreedKey | undefined {
    const key = [this, ...this.ofShards()].map((keys) => keys.#known.get(bucket)).find((kept) => kept?.isUnlisted);
    return key && { bucket, fingerprint: key.fingerprint, wrapped: key.wrapped };
  }

  /** Forgets the keys that have left the state. After a long absence, their names may have other keys by now. */
  async #release(agreed: AgreedKeys["bucketKeys"], releases: number): Promise<void> {
    await this.#keepState();
    // Saved first, because without it the next start would take the bodies of a released key for damaged.
    if (this.#releases === 0) await this.#remember(SAVED_RELEASES, () => "1");
    this.#keyring.hasReleased = true;
    for (const { bucket, fingerprint, isUnlisted } of this.#known.values()) {
      if (bucket === DEFAULT_KEY || isUnlisted || agreed.get(bucket)?.fingerprint === fingerprint) continue;
      this.#keyring.release(bucket);
      for (const names of [this.#known, this.#destroyed, this.#cleanedUp]) names.delete(bucket);
    }
    if (this.#replica) this.#replica.owners.destroyed = new Set(this.#destroyed.keys());
    await this.#remember(SAVED, () => this.kept ?? "[]");
    await this.#remember(SAVED_RELEASES, () => String(releases));
    this.#releases = releases;
  }

  async #applyKey(key: AgreedKey): Promise<void> {
    const { bucket, wrapped } = key;
    const kept = this.#known.get(bucket);
    // The committed state may be older than this replica's disk, and encrypted rows must stay readable.
    if ((key.revision ?? 0) < (kept?.revision ?? 0)) return;
    const isKnown = kept?.wrapped === wrapped;
    if (isKnown && key.revision !== kept.revision) return this.#adopt(key, null);
    if (isKnown && (wrapped !== null || this.#cleanedUp.has(bucket))) return;
    const dataKey = isKnown ? null : await this.#wrapping.unwrap(key);
    if (dataKey === null) this.#forget(bucket);
    if (this.#replica) this.#replica.owners.destroyed = new Set(this.#destroyed.keys());
    if (!isKnown) await this.#adopt(key, dataKey);
    if (wrapped === null && !key.expired) await this.#destroyWrapping(bucket);
  }

  /** @param dataKey null if there is no new key for the keyring */
  async #adopt(key: AgreedKey, dataKey: Uint8Array | null): Promise<void> {
    const { bucket } = key;
    await this.#keepState();
    // Save the key before using it: encrypted data must be readable after the next start.
    await this.#save(updated(this.#known.get(bucket), key));
    if (dataKey) this.#keyring.hold(bucket, dataKey);
    this.#deriveIfDefault(key);
    void this.#encryptOld(bucket);
  }

  async #save(key: KeptKey): Promise<void> {
    this.#known.set(key.bucket, key);
    await this.#remember(SAVED, () => this.kept ?? "[]");
  }

  async #remember(setting: string, value: () => string): Promise<void> {
    while (!(await this.#replica?.remember(setting, value()))) await this.#pause(RETRY_MS);
  }

  /** With an older state, the next start would store objects in plain text, or ask for a wrapping key that is gone. */
  async #keepState(): Promise<void> {
    while (!(await this.#agreement?.keep())) await this.#pause(RETRY_MS);
  }

  async #pause(ms: number): Promise<void> {
    await sleep(this.#env.timers, ms);
    if (this.#isStopped) throw new Unavailable("stopping", "this replica is closed");
  }

  /** Encrypts what was written before the bucket had a key. If interrupted, it continues after the next start. */
  async #encryptOld(bucket: string): Promise<void> {
    const replica = this.#replica;
    const stores = this.#stores;
    const key = this.#known.get(bucket);
    const work = `${bucket} ${key?.fingerprint} ${key?.revision}`;
    if (!replica || !stores || !key || this.#backfilling.has(work) || plainIsLeftIn(key, bucket) !== undefined) return;
    this.#backfilling.add(work);
    // The work for a later revision of the key includes this one.
    const isOutdated = (): boolean => {
      const now = this.#known.get(bucket);
      return now?.fingerprint !== key.fingerprint || now.revision !== key.revision;
    };
    const pause = async (): Promise<void> => {
      await this.#pause(PAUSE_MS);
      if (isOutdated()) throw new Unavailable("stopping", "the key has a later revision");
    };
    try {
      const progress = await backfill({ ...stores, env: this.#env, alone: replica.alone.bind(replica), pause }, key);
      if (!isOutdated()) await this.#save({ ...key, ...this.#known.get(bucket), ...progress });
    } catch (error) {
      if (this.#isStopped) return;
      if (!isTransient(error)) throw error;
      if (!isOutdated()) this.#env.log.warn("bucket.not-sealed-yet", { bucket, reason: String(error) });
    } finally {
      this.#backfilling.delete(work);
    }
  }

  async #destroyWrapping(bucket: string): Promise<void> {
    this.#cleanedUp.add(bucket);
    const left = (await this.#env.wrappingKeys?.destroy(bucket)) ?? null;
    this.#destroyed.set(bucket, left);
    this.#env.log[left === null ? "info" : "warn"]("bucket.key-destroyed", {
      bucket,
      ...(left !== null && { left }),
    });
  }

  // ---- operator requests

  /** Wraps the bucket's key with the newest wrapping key, and first creates a key if the bucket has none. Rejects with
   *  InputError `no-bucket-key`, also if one of these nodes is missing that wrapping key. */
  wrap(bucket: string, agreed: AgreedKey | undefined, among: Among = null): Promise<AgreedKey> {
    return this.#rpc.wrap(bucket, agreed, among);
  }

  /** Rejects with InputError `no-bucket-key` unless each of these nodes can unwrap the key. */
  mustOpen(key: AgreedKey, nodes: readonly string[]): Promise<void> {
    return this.#rpc.mustOpen(key, nodes);
  }

  /** The bucket's encryption state at each of these nodes, this node first. */
  states(bucket: string, among: Among = null): Promise<KeyStateOf[]> {
    return this.#rpc.states(bucket, among);
  }

  get #rpc(): KeyRpc {
    return present(this.#keyRpc, "the API opens after the keys are served");
  }

  /** A node's state is that of its least advanced replica among those that need the key. */
  async #stateAtNode(bucket: string): Promise<KeyState> {
    if (this.#destroyed.get(bucket)) await this.#destroyWrapping(bucket); // an operator may have done the cleanup
    const name = this.#keyring.nameOfKey(bucket);
    const needing = [this, ...this.ofShards()].filter((keys) => keys.#agreement?.state?.bucketKeys.has(name));
    const states = (needing.length > 0 ? needing : [this]).map((keys) => keys.#stateOf(bucket));
    const saved = bucket === DEFAULT_KEY ? this.#savedDefault : null;
    return {
      ...(saved !== null && needing.every((keys) => keys.#savedDefault === saved) && { saved }),
      state: STEPS.find((step) => states.some(({ state }) => state === step)) ?? "plain",
      keyIsLeft: this.#destroyed.get(bucket) ?? null,
      plainIsLeft: states.some(({ plainIsLeft }) => plainIsLeft),
    };
  }

  #stateOf(bucket: string): Omit<KeyState, "keyIsLeft"> {
    const key = this.#known.get(this.#keyring.nameOfKey(bucket));
    const plainIsLeft = key && plainIsLeftIn(key, bucket);
    const encrypted = plainIsLeft === undefined ? "encrypting" : "encrypted";
    const state = this.#destroyed.has(bucket) ? "destroyed" : this.#keyring.has(bucket) ? encrypted : "plain";
    return { state, plainIsLeft: plainIsLeft ?? state !== "plain" };
  }
}
