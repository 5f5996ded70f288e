// What applications call.

import { type Codec, encoded, refuse } from "../codec.ts";
import { StarlingError } from "../errors.ts";
import { refused, toJson } from "../json.ts";
import { onlyRemoves } from "../op.ts";
import { checkNames, checkNoMore, checkNoTerms, checkObject, checkPlainOptions, checkPrefix } from "../options.ts";
import { checkFunction, type Files, record } from "../recorder.ts";
import { plain, type Typed } from "../typed-values.ts";
import type { AttachedFile, DownloadOptions, NamedBucket } from "../types.ts";
import { applied, checkSizes } from "./apply.ts";
import { joined } from "./batch.ts";
import { checkKey, checkParts } from "./checks.ts";
import { Link } from "./connection.ts";
import { type Device, type Edit, type News, type Part, REMOVED, type Refusal, type Status } from "./device.ts";
import { download } from "./download.ts";
import { Leader } from "./leader.ts";
import { LocalStore } from "./local-store.ts";
import { sightAgain, sightOf } from "./sight.ts";
import type { Offline, OfflineEditOptions, OfflineOptions, RefusedEdit, UnsentEdit } from "./types.ts";
import { isOfUpgrade, upgraded } from "./upgrade.ts";

// For this long after a token of the feed, the local store counts as up to date.
const FRESH_MS = 1_000;

type Change = (at: (key: string, options?: OfflineEditOptions) => never) => unknown;

/** Opens a local store on any device. Resolves when the disk is read; it waits for no node. */
export async function openOn<S>(device: Device, bucket: NamedBucket<S>, options: OfflineOptions): Promise<Offline<S>> {
  const { version = 0 } = options;
  // Without a version, no edit would ever be older, and so none would be rewritten.
  if (!Number.isInteger(version) || version < 0 || (options.upgrade && options.version === undefined)) {
    device.close();
    throw refused("version must be a whole number, and upgrade needs one", "bad-option");
  }
  const store = new LocalStore(device, options, bucket.source().codec);
  const newLink = (): Link => new Link(device, bucket.source(), options);
  let isLeading = false;
  // Notifications wait while the disk is read. Otherwise the older state of the disk would replace their changes.
  let turn = store.load();
  const onNews = async (news: News): Promise<void> => {
    // The changes of an earlier leader are on the disk, which this leader has read.
    if (isLeading && (news.place ?? news.sending ?? news.link)) return;
    if (news.place && news.place.serial !== store.place.serial + 1) await store.load();
    else store.take(news);
  };
  const close = (error: unknown): void => store.take({ isClosed: true, why: `this copy can't be read: ${error}` });
  store.listeners.add(({ isClosed }) => isClosed && device.close());
  device.listen((news) => {
    turn = turn.then(() => onNews(news)).catch(close);
  });
  await turn;
  device.lock(async () => {
    if (store.isClosed) return;
    turn = turn.then(() => store.load()).catch(close);
    isLeading = true;
    await turn;
    await new Leader(store, newLink()).run();
  });
  device.tell({ wake: "now" });
  return new OpenStore(store, newLink) as unknown as Offline<S>;
}

class OpenStore {
  readonly #store: LocalStore;
  readonly #newLink: () => Link;
  /** The refused edits that `arrived` has reported, or that an earlier run of the application has left. */
  #reported: readonly Edit[];
  /** These too, with those for which a waiting call has rejected. That call may have lost a race against a timeout, so the next one rejects
   *  again. But not after a new edit, whose author would take the rejection for that of her edit, and repeat it. */
  #rejected: readonly Edit[];
  /** The serial number of the feed's token at which `arrived` has asked for a new connection. Further calls must not end that one. */
  #reconnectedAt?: number;
  /** When `arrived` has last cut the backoff short. */
  #retriedMs = -Infinity;
  readonly #dismissed = new Set<string>();
  /** The calls of `arrived` that wait. They run before the application's listeners, which may dismiss a refused edit at once. */
  readonly #waiting = new Set<() => void>();

  constructor(store: LocalStore, newLink: () => Link) {
    this.#store = store;
    this.#newLink = newLink;
    store.listeners.add(() => {
      for (const check of this.#waiting) check();
    });
    this.#reported = this.#rejected = store.refused.filter(({ refusal }) => !isOfUpgrade(refusal as Refusal));
  }

  get version(): number {
    return this.#store.version;
  }

  get status(): Status {
    const { diskError, link } = this.#store;
    return diskError && /live|offline/.test(link[0]) ? "full" : link[0];
  }

  get why(): string | undefined {
    return this.status === "full" ? this.#store.diskError : this.#store.link[1];
  }

  get isLoaded(): boolean {
    return !this.#store.isClosed && this.#store.place.token !== "";
  }

  get unsent(): UnsentEdit[] {
    return this.#store.unsent.map((edit) => viewOf(edit, this.#store.codec));
  }

  get refused(): RefusedEdit[] {
    // Work that a restore has lost joins the queue after the edits that build on it.
    const edits = [...this.#store.refused].sort((a, b) => a.atMs - b.atMs);
    return edits.map((edit) => {
      const { slug, detail, field } = edit.refusal as Refusal;
      const end = async (isAgain: boolean): Promise<void> => {
        // A second click finds it gone.
        const now = this.#store.queue.find(({ name }) => name === edit.name);
        if (!now && isAgain && this.#dismissed.has(edit.name)) throw refused("this edit is dismissed", "dismissed");
        if (!now) return;
        // This entry stands for lost work that the device no longer has.
        if (isAgain && now.repeats?.length === 0) throw refused(detail, slug);
        if (!isAgain) this.#dismissed.add(edit.name);
        const { refusal: _, ...bare } = now;
        const { refusal, ...next } = upgraded(bare, this.#store.options);
        if (isAgain && refusal) throw refused(refusal.detail, refusal.slug);
        await this.#write(isAgain ? next.parts : [], now.files, { ...now, ...next });
      };
      const { codec } = this.#store;
      const view = viewOf(edit, codec);
      const name = field && codec ? codec.decodePath(view.key, field.split(".")).join(".") : field;
      return { ...view, slug, detail, field: name, again: () => end(true), dismiss: () => end(false) };
    });
  }

  at(key: string, ...more: unknown[]): object {
    checkNoMore(more);
    const store = this.#store;
    const edit = (
      change: (value: { set(value: unknown): void; delete(): void }) => unknown,
      options?: OfflineEditOptions,
    ) => this.edit((at) => checkFunction(change)(at(key, checkObject(options))));
    return {
      get shown() {
        return store.shown(key);
      },
      get now() {
        const { value, error } = store.shown(key);
        if (error) throw error;
        return value;
      },
      get siblings() {
        return store.shown(key).siblings;
      },
      edit,
      set: (value: unknown, options?: OfflineEditOptions) => edit((it) => it.set(value), options),
      delete: (options?: OfflineEditOptions) => edit((it) => it.delete(), options),
      download: async (file: AttachedFile, options: DownloadOptions = {}) => {
        if (store.isClosed) throw closed(store);
        return download(store, this.#newLink(), key, file, options);
      },
    };
  }

  entries(prefix = "", misplaced?: object): unknown[] {
    checkPrefix(prefix);
    checkNames(misplaced, "");
    const entries = this.#keys(prefix).map((key) => [key, this.#store.shown(key).value]);
    return entries.filter(([, value]) => value !== undefined);
  }

  unreadable(prefix = ""): string[] {
    return this.#keys(prefix).filter((key) => this.#store.shown(key).error);
  }

  #keys(prefix: string): string[] {
    const store = this.#store;
    if (!store.options.prefix?.startsWith(prefix)) checkKey(prefix, store.options.prefix);
    return [...new Set([...store.records.keys(), ...store.pending.keys()])]
      .filter((key) => key.startsWith(prefix))
      .sort();
  }

  async edit(change: Change, options: OfflineEditOptions = {}): Promise<void> {
    checkNoOptions(options);
    const parts: Part[] = [];
    const files = record(
      (begin) =>
        checkFunction(change)((key, { ttl, onlyIf = options.onlyIf, ...others } = {}) => {
          checkNoOptions(others);
          const { ops, edit } = begin();
          parts.push({ key, ops, ttl, onlyIf });
          return edit;
        }),
      this.#store.device,
    );
    // The TTL of the whole edit is not meant for the records that it deletes.
    const all = parts.map((part) => (part.ops[0]?.op === "delete" ? part : { ...part, ttl: part.ttl ?? options.ttl }));
    if (all.some(({ ops, ttl, onlyIf }) => (ttl || onlyIf) && ops.length === 0))
      throw refused("onlyIf or a ttl needs a change", "bad-edit");
    const stored = all
      .filter(({ ops }) => ops.length > 0)
      .map((part) => ({ ...part, ops: encoded(this.#store.codec, part.key, part.ops) }));
    // Through JSON, so that the operations show as nodes will have them.
    await this.#write(JSON.parse(toJson(stored)), files);
  }

  arrived(options?: object): Promise<void> {
    // As a handler of clicks, it gets an event.
    if (options) checkPlainOptions(Object(options), "");
    const store = this.#store;
    // A refusal may come before the call, and must not pass for an arrival. An edit that only a response has confirmed is unsent again
    // after a restore.
    const names = new Set(store.queue.map(({ name }) => name));
    const reported = new Set(this.#reported.map(({ name }) => name));
    const isMine = ({ name, isLost, repeats }: Edit): unknown =>
      (names.has(name) || isLost || repeats) && !reported.has(name);
    this.#reported = this.#rejected = store.refused;
    const { serial } = store.place;
    // A connection may have died unnoticed, as when the device slept, and the cluster may have been restored since.
    const mustReconnect =
      store.link[0] === "live" && store.unsent.length === 0 && store.device.nowMs() - store.syncedMs > FRESH_MS;
    if (mustReconnect && this.#reconnectedAt !== serial) {
      this.#reconnectedAt = serial;
      store.share({ wake: "anew" });
    }
    // Nodes may be back, and restored, while the local store waits out its backoff.
    if (store.link[0] === "offline" && !store.link[2] && store.unsent.length === 0) {
      const reconnect = (): void => {
        this.#retriedMs = store.device.nowMs();
        if (store.link[0] === "offline") store.share({ wake: "anew" });
      };
      store.noteRetry();
      // A program may call this whenever the status changes, and so after each failed round.
      if (store.device.nowMs() - this.#retriedMs < FRESH_MS) store.device.after(FRESH_MS, reconnect);
      else reconnect();
    }
    return new Promise((resolve, reject) => {
      const check = (): void => {
        const refusal = store.refused.find(isMine)?.refusal;
        if (refusal) {
          this.#rejected = store.refused;
          reject(new StarlingError(refusal.slug, refusal.detail, 0));
        } else if (store.isClosed) reject(closed(store));
        // Only a node can tell a local store whether a restore has lost its work.
        else if (store.link[2] && store.sentTo > 0) return;
        else if (mustReconnect && store.link[0] === "live" && (store.place.serial === serial || !store.place.token))
          return;
        else if (store.unsent.some(isMine)) return;
        resolve();
        this.#waiting.delete(check);
      };
      this.#waiting.add(check);
      check();
    });
  }

  onChange(listener: () => void): () => void {
    const own = (): void => listener();
    this.#store.listeners.add(own);
    return () => this.#store.listeners.delete(own);
  }

  retry(): void {
    this.#store.share({ wake: "now" });
  }

  close(): void {
    this.#store.take({ isClosed: true });
  }

  async remove({ evenIfUnsent = false } = {}): Promise<void> {
    const store = this.#store;
    if (store.isClosed) throw closed(store);
    await store.device.remove(async () => {
      await store.readQueue(store.sending.answered);
      if (evenIfUnsent !== true && store.unsent.length + store.refused.length > 0)
        throw new StarlingError("unsent", "this copy has unsent or refused edits", 0);
      store.take({ isClosed: true, why: REMOVED });
    });
  }

  /** @param old a refused edit, which leaves the queue in the same step */
  async #write(given: readonly Part[], files: Files = {}, old?: Edit): Promise<void> {
    const store = this.#store;
    if (store.isClosed) throw closed(store);
    this.#reported = this.#rejected;
    const after = new Map<string, Typed | undefined>();
    checkParts(given, store.options.prefix);
    for (const { key, ops, onlyIf } of given) {
      if (onlyIf && !store.typed(key)) throw refused(`there is no record ${key}`, "precondition-failed");
      // A removal takes only what the device shows, and this one has seen nothing of a record that may well exist.
      if (!store.place.token && !store.typed(key) && ops.every(onlyRemoves) && !after.get(key))
        throw refused(`this copy has not loaded ${key}`, "not-loaded");
      // The limit may have been raised since: `again` lets the node judge.
      if (!old) checkSizes(ops, store.place.valueBytesMax);
      after.set(key, applied(after.has(key) ? after.get(key) : store.typed(key), ops));
    }
    // Until the local store has loaded, a record that seems new may have its required fields at the node.
    if (store.codec && !old && store.place.token)
      for (const [key, value] of after) {
        const before = store.typed(key);
        store.codec.checkRequired(key, [before && plain(before, key), value && plain(value, key)], refuse);
      }
    const version = old?.version ?? store.options.version;
    // The parts of a stored edit must keep their positions.
    const parts = old ? given : joined([{ parts: given }]);
    const edit = {
      parts,
      ...(version && { version }),
      ...(Object.keys(files).length > 0 && { files }),
      ...(old && parts.length > 0 ? sightAgain(store, old) : sightOf(store, parts)),
    };
    await store.change(parts.length > 0 ? [edit] : [], old).catch((error: unknown) => {
      throw store.isClosed ? closed(store) : error;
    });
  }
}

function viewOf({ parts: stored, atMs, refusal }: Edit, codec: Codec | undefined): UnsentEdit {
  const parts = codec ? stored.map((part) => ({ ...part, ops: codec.decodeOps(part.key, part.ops) })) : stored;
  return { ...(parts.find(({ key }) => key === refusal?.key) ?? (parts[0] as Part)), parts, at: new Date(atMs) };
}

/** An edit that ignored `durable` would seem to have met it. */
function checkNoOptions(options: object): void {
  checkNoTerms(options, "needs the online client");
}

/** Edits that wait stay on the disk, and some may have been sent. */
function closed({ link }: LocalStore): StarlingError {
  return new StarlingError("closed", link[1] ?? "this copy is closed", 0);
}
