// What applications call.

import { StarlingError } from "../errors.ts";
import { refused, toJson } from "../json.ts";
import { onlyRemoves } from "../op.ts";
import { checkNames, checkNoMore, checkNoTerms, checkObject, checkPlainOptions, checkPrefix } from "../options.ts";
import { checkFunction, type Files, record } from "../recorder.ts";
import type { Typed } from "../typed-values.ts";
import type { AttachedFile, DownloadOptions, NamedBucket } from "../types.ts";
import { applied, checkSizes } from "./apply.ts";
import { joined } from "./batch.ts";
import { checkKey, checkParts } from "./checks.ts";
import { Link } from "./connection.ts";
import { Copy } from "./copy.ts";
import type { Device, Edit, News, Part, Refusal, Status } from "./device.ts";
import { download } from "./download.ts";
import { Leader } from "./leader.ts";
import { sightAgain, sightOf } from "./sight.ts";
import type { Offline, OfflineEditOptions, OfflineOptions, RefusedEdit, UnsentEdit } from "./types.ts";
import { isOfUpgrade, upgraded } from "./upgrade.ts";

// For this long after a token of the feed, the copy counts as up to date.
const FRESH_MS = 1_000;

type Change = (at: (key: string, options?: OfflineEditOptions) => never) => unknown;

/** Opens a copy on any device. Resolves when the disk is read; it waits for no node. */
export async function openOn<S>(device: Device, bucket: NamedBucket<S>, options: OfflineOptions): Promise<Offline<S>> {
  const { version = 0 } = options;
  // Without a version, no edit would ever be older, and so none would be rewritten.
  if (!Number.isInteger(version) || version < 0 || (options.upgrade && options.version === undefined)) {
    device.close();
    throw refused("version must be a whole number, and upgrade needs one", "bad-option");
  }
  const copy = new Copy(device, options);
  const newLink = (): Link => new Link(device, bucket.source(), options);
  let isLeading = false;
  // Notifications wait while the disk is read. Otherwise the older state of the disk would replace their changes.
  let turn = copy.load();
  const onNews = async (news: News): Promise<void> => {
    // The changes of an earlier leader are on the disk, which this leader has read.
    if (isLeading && (news.place ?? news.sending ?? news.link)) return;
    if (news.place && news.place.serial !== copy.place.serial + 1) await copy.load();
    else copy.take(news);
  };
  const close = (): void => copy.take({ isClosed: true });
  copy.listeners.add(({ isClosed }) => isClosed && device.close());
  device.listen((news) => {
    turn = turn.then(() => onNews(news)).catch(close);
  });
  await turn;
  device.lock(async () => {
    if (copy.isClosed) return;
    turn = turn.then(() => copy.load()).catch(close);
    isLeading = true;
    await turn;
    await new Leader(copy, newLink()).run();
  });
  device.tell({ wake: "now" });
  return new OfflineCopy(copy, newLink) as unknown as Offline<S>;
}

class OfflineCopy {
  readonly #copy: Copy;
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

  constructor(copy: Copy, newLink: () => Link) {
    this.#copy = copy;
    this.#newLink = newLink;
    copy.listeners.add(() => {
      for (const check of this.#waiting) check();
    });
    this.#reported = this.#rejected = copy.refused.filter(({ refusal }) => !isOfUpgrade(refusal as Refusal));
  }

  get version(): number {
    return this.#copy.version;
  }

  get status(): Status {
    const { diskError, link } = this.#copy;
    return diskError && /live|offline/.test(link[0]) ? "full" : link[0];
  }

  get why(): string | undefined {
    return this.status === "full" ? this.#copy.diskError : this.#copy.link[1];
  }

  get isLoaded(): boolean {
    return !this.#copy.isClosed && this.#copy.place.token !== "";
  }

  get unsent(): UnsentEdit[] {
    return this.#copy.unsent.map(viewOf);
  }

  get refused(): RefusedEdit[] {
    // Work that a restore has lost joins the queue after the edits that build on it.
    const edits = [...this.#copy.refused].sort((a, b) => a.atMs - b.atMs);
    return edits.map((edit) => {
      const { slug, detail, field } = edit.refusal as Refusal;
      const end = async (isAgain: boolean): Promise<void> => {
        // A second click finds it gone.
        const now = this.#copy.queue.find(({ name }) => name === edit.name);
        if (!now && isAgain && this.#dismissed.has(edit.name)) throw refused("this edit is dismissed", "dismissed");
        if (!now) return;
        // This entry stands for lost work that the device no longer has.
        if (isAgain && now.repeats?.length === 0) throw refused(detail, slug);
        if (!isAgain) this.#dismissed.add(edit.name);
        const { refusal: _, ...bare } = now;
        const { refusal, ...next } = upgraded(bare, this.#copy.options);
        if (isAgain && refusal) throw refused(refusal.detail, refusal.slug);
        await this.#write(isAgain ? next.parts : [], now.files, { ...now, ...next });
      };
      return { ...viewOf(edit), slug, detail, field, again: () => end(true), dismiss: () => end(false) };
    });
  }

  at(key: string, ...more: unknown[]): object {
    checkNoMore(more);
    const copy = this.#copy;
    const edit = (
      change: (value: { set(value: unknown): void; delete(): void }) => unknown,
      options?: OfflineEditOptions,
    ) => this.edit((at) => checkFunction(change)(at(key, checkObject(options))));
    return {
      get shown() {
        return copy.shown(key);
      },
      get now() {
        const { value, error } = copy.shown(key);
        if (error) throw error;
        return value;
      },
      get siblings() {
        return copy.shown(key).siblings;
      },
      edit,
      set: (value: unknown, options?: OfflineEditOptions) => edit((it) => it.set(value), options),
      delete: (options?: OfflineEditOptions) => edit((it) => it.delete(), options),
      download: async (file: AttachedFile, options: DownloadOptions = {}) => {
        if (copy.isClosed) throw closed();
        return download(copy, this.#newLink(), key, file, options);
      },
    };
  }

  entries(prefix = "", misplaced?: object): unknown[] {
    checkPrefix(prefix);
    checkNames(misplaced, "");
    const entries = this.#keys(prefix).map((key) => [key, this.#copy.shown(key).value]);
    return entries.filter(([, value]) => value !== undefined);
  }

  unreadable(prefix = ""): string[] {
    return this.#keys(prefix).filter((key) => this.#copy.shown(key).error);
  }

  #keys(prefix: string): string[] {
    const copy = this.#copy;
    if (!copy.options.prefix?.startsWith(prefix)) checkKey(prefix, copy.options.prefix);
    return [...new Set([...copy.records.keys(), ...copy.pending.keys()])]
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
      this.#copy.device,
    );
    // The TTL of the whole edit is not meant for the records that it deletes.
    const all = parts.map((part) => (part.ops[0]?.op === "delete" ? part : { ...part, ttl: part.ttl ?? options.ttl }));
    if (all.some(({ ops, ttl, onlyIf }) => (ttl || onlyIf) && ops.length === 0))
      throw refused("onlyIf or a ttl needs a change", "bad-edit");
    // Through JSON, so that the operations show as nodes will have them.
    await this.#write(JSON.parse(toJson(all.filter(({ ops }) => ops.length > 0))), files);
  }

  arrived(options?: object): Promise<void> {
    // As a handler of clicks, it gets an event.
    if (options) checkPlainOptions(Object(options), "");
    const copy = this.#copy;
    // A refusal may come before the call, and must not pass for an arrival. An edit that only a response has confirmed is unsent again
    // after a restore.
    const names = new Set(copy.queue.map(({ name }) => name));
    const reported = new Set(this.#reported.map(({ name }) => name));
    const isMine = ({ name, isLost, repeats }: Edit): unknown =>
      (names.has(name) || isLost || repeats) && !reported.has(name);
    this.#reported = this.#rejected = copy.refused;
    const { serial } = copy.place;
    // A connection may have died unnoticed, as when the device slept, and the cluster may have been restored since.
    const mustReconnect =
      copy.link[0] === "live" && copy.unsent.length === 0 && copy.device.nowMs() - copy.syncedMs > FRESH_MS;
    if (mustReconnect && this.#reconnectedAt !== serial) {
      this.#reconnectedAt = serial;
      copy.share({ wake: "anew" });
    }
    // Nodes may be back, and restored, while the copy waits out its backoff.
    if (copy.link[0] === "offline" && !copy.link[2] && copy.unsent.length === 0) {
      const reconnect = (): void => {
        this.#retriedMs = copy.device.nowMs();
        if (copy.link[0] === "offline") copy.share({ wake: "anew" });
      };
      copy.noteRetry();
      // A program may call this whenever the status changes, and so after each failed round.
      if (copy.device.nowMs() - this.#retriedMs < FRESH_MS) copy.device.after(FRESH_MS, reconnect);
      else reconnect();
    }
    return new Promise((resolve, reject) => {
      const check = (): void => {
        const refusal = copy.refused.find(isMine)?.refusal;
        if (refusal) {
          this.#rejected = copy.refused;
          reject(new StarlingError(refusal.slug, refusal.detail, 0));
        } else if (copy.isClosed) reject(closed());
        // Only a node can tell a copy whether a restore has lost its work.
        else if (copy.link[2] && copy.sentTo > 0) return;
        else if (mustReconnect && copy.link[0] === "live" && (copy.place.serial === serial || !copy.place.token))
          return;
        // A node of an earlier release sends no clock. Only its response, and not its feed, reports that removals had no effect.
        else if ((copy.sending.sent && !copy.sending.clock ? copy.queue : copy.unsent).some(isMine)) return;
        resolve();
        this.#waiting.delete(check);
      };
      this.#waiting.add(check);
      check();
    });
  }

  onChange(listener: () => void): () => void {
    const own = (): void => listener();
    this.#copy.listeners.add(own);
    return () => this.#copy.listeners.delete(own);
  }

  retry(): void {
    this.#copy.share({ wake: "now" });
  }

  close(): void {
    this.#copy.take({ isClosed: true });
  }

  async remove({ evenIfUnsent = false } = {}): Promise<void> {
    const copy = this.#copy;
    if (copy.isClosed) throw closed();
    await copy.device.remove(async () => {
      await copy.readQueue(copy.sending.answered);
      if (evenIfUnsent !== true && copy.unsent.length + copy.refused.length > 0)
        throw new StarlingError("unsent", "this copy has unsent or refused edits", 0);
      this.close();
    });
  }

  /** @param old a refused edit, which leaves the queue in the same step */
  async #write(given: readonly Part[], files: Files = {}, old?: Edit): Promise<void> {
    const copy = this.#copy;
    if (copy.isClosed) throw closed();
    this.#reported = this.#rejected;
    const after = new Map<string, Typed | undefined>();
    checkParts(given, copy.options.prefix);
    for (const { key, ops, onlyIf } of given) {
      if (onlyIf && !copy.typed(key)) throw refused(`there is no record ${key}`, "precondition-failed");
      // A removal takes only what the device shows, and this one has seen nothing of a record that may well exist.
      if (!copy.place.token && !copy.typed(key) && ops.every(onlyRemoves) && !after.get(key))
        throw refused(`this copy has not loaded ${key}`, "not-loaded");
      // The limit may have been raised since: `again` lets the node judge.
      if (!old) checkSizes(ops, copy.place.valueBytesMax);
      after.set(key, applied(after.has(key) ? after.get(key) : copy.typed(key), ops));
    }
    const empties = [...after.values()].includes(undefined);
    const version = old?.version ?? copy.options.version;
    // The parts of a stored edit must keep their positions.
    const parts = old ? given : joined([{ parts: given }]);
    const edit = {
      parts,
      empties,
      ...(version && { version }),
      ...(Object.keys(files).length > 0 && { files }),
      ...(old && parts.length > 0 ? sightAgain(copy, old) : sightOf(copy, parts)),
    };
    await copy.change(parts.length > 0 ? [edit] : [], old).catch((error: unknown) => {
      throw copy.isClosed ? closed() : error;
    });
  }
}

function viewOf({ parts, atMs, refusal }: Edit): UnsentEdit {
  return { ...(parts.find(({ key }) => key === refusal?.key) ?? (parts[0] as Part)), parts, at: new Date(atMs) };
}

/** An edit that ignored `durable` would seem to have met it. */
function checkNoOptions(options: object): void {
  checkNoTerms(options, "needs the online client");
}

/** Edits that wait stay on the disk, and some may have been sent. */
function closed(): StarlingError {
  return new StarlingError("closed", "this copy is closed", 0);
}
