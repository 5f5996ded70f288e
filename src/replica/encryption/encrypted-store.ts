import type { ActorId } from "../../kernel/ids.ts";
import type {
  Commit,
  ConflictRange,
  JournalRead,
  KeyRange,
  LogRecord,
  OpeningRange,
  RowKey,
  RowRead,
  SlotRange,
  Staging,
  Store,
  StoredRow,
  StoreSnapshot,
} from "../../storage/store.ts";
import { damagedLog, damagedSnapshot } from "../../storage/store.ts";
import { decodeRows, encodeRows } from "../snapshot/staged-rows.ts";
import { encrypt, isEncrypted, type Kind, kindOfEntry, kindOfJournal, kindOfRow, open } from "./envelope.ts";
import type { Keyring } from "./keyring.ts";

// Transparent encryption at rest, as a decorator of the store, so that no caller has to know which buckets are
// encrypted.

/** A store that encrypts the bodies of buckets that have a key. Callers see plaintext bodies, or only the readable part
 *  if the key was destroyed. While no bucket has a key, everything passes through unchanged. */
export class EncryptedStore implements Store {
  readonly #inner: Store;
  readonly #keyring: Keyring;
  readonly staging: Staging;
  readonly #decrypted = <R extends RowRead>(read: R): R => this.#decryptRow(read);

  readonly #unlock: (settings: ReadonlyMap<string, string>) => Promise<void>;

  /** @param unlock loads the keys that are listed in the store's settings */
  constructor(inner: Store, keyring: Keyring, unlock: (settings: ReadonlyMap<string, string>) => Promise<void>) {
    this.#inner = inner;
    this.#keyring = keyring;
    this.#unlock = unlock;
    this.staging = {
      put: (partition, leaves) =>
        inner.staging.put(partition, keyring.isEmpty ? leaves : leaves.map(this.#encryptLeaf)),
      read: async (partition, leaf) => this.#decryptLeaf(await inner.staging.read(partition, leaf)),
      sums: (partition) => inner.staging.sums(partition),
      drop: (partition) => inner.staging.drop(partition),
      clear: () => inner.staging.clear(),
    };
  }

  get failed(): Promise<Error> {
    return this.#inner.failed;
  }

  get checks(): Store["checks"] {
    return this.#inner.checks;
  }

  async load() {
    const state = await this.#inner.load();
    await this.#unlock(state.settings);
    return { ...state, awaiting: this.#decryptLog(state.awaiting) };
  }

  commit(commit: Commit): Promise<void> {
    if (this.#keyring.isEmpty) return this.#inner.commit(commit);
    const { rows, log, deletions, journal } = commit;
    const encryptEntry = <R extends { readonly body: Uint8Array | null }>(record: R): R =>
      record.body && record.body.length > 0
        ? { ...record, body: this.#encrypt(kindOfEntry(record.body), record.body) }
        : record;
    return this.#inner.commit({
      ...commit,
      rows: rows.map((row) => this.#encryptRow(row)),
      log: log.map(encryptEntry),
      deletions: deletions.map(encryptEntry),
      journal: journal.map((record) => ({ ...record, body: this.#encrypt(kindOfJournal(record), record.body) })),
    });
  }

  async readRows(keys: readonly RowKey[], maxBytes: number): Promise<(RowRead | undefined)[]> {
    const reads = await this.#inner.readRows(keys, maxBytes);
    return this.#keyring.isEmpty ? reads : reads.map((read) => read && this.#decryptRow(read));
  }

  async scanKeys(range: KeyRange) {
    return (await this.#inner.scanKeys(range)).map(this.#decrypted);
  }

  async pageSlots(...range: Parameters<Store["pageSlots"]>) {
    const { rows, last } = await this.#inner.pageSlots(...range);
    return { rows: rows.map(this.#decrypted), last };
  }

  buckets(...[listing]: Parameters<Store["buckets"]>) {
    return this.#inner.buckets(listing && { ...listing, onRows: (rows) => listing.onRows(rows.map(this.#decrypted)) });
  }

  async scanConflicts(range: ConflictRange) {
    return (await this.#inner.scanConflicts(range)).map(this.#decrypted);
  }

  countConflicts() {
    return this.#inner.countConflicts();
  }

  async scanOpenings(range: OpeningRange) {
    return (await this.#inner.scanOpenings(range)).map(this.#decrypted);
  }

  countOpenings() {
    return this.#inner.countOpenings();
  }

  async readLog(afterPos: number, limit: number, maxBytes: number): Promise<LogRecord[]> {
    return this.#decryptLog(await this.#inner.readLog(afterPos, limit, maxBytes));
  }

  async readLogOf(partition: number, actor: ActorId, fromSeq: number, limit: number, maxBytes: number) {
    return this.#decryptLog(await this.#inner.readLogOf(partition, actor, fromSeq, limit, maxBytes));
  }

  logActors() {
    return this.#inner.logActors();
  }

  logSize() {
    return this.#inner.logSize();
  }

  async readDeletion(key: RowKey): Promise<Uint8Array | undefined> {
    const body = await this.#inner.readDeletion(key);
    return body && isEncrypted(body) ? (open(this.#keyring, kindOfEntry(body), body) ?? undefined) : body;
  }

  journalSize(afterSeq: number) {
    return this.#inner.journalSize(afterSeq);
  }

  async readJournal(...page: Parameters<Store["readJournal"]>): Promise<JournalRead[]> {
    const records = await this.#inner.readJournal(...page);
    return records.map((record) =>
      record.body && isEncrypted(record.body)
        ? { ...record, body: open(this.#keyring, kindOfJournal(record), record.body) }
        : record,
    );
  }

  async openSnapshot(slots: readonly SlotRange[], maxBytes?: number): Promise<StoreSnapshot> {
    const snapshot = await this.#inner.openSnapshot(slots, maxBytes);
    const read = async (offset: number, limit: number): Promise<StoredRow[]> =>
      (await snapshot.read(offset, limit)).map((row) => {
        const { body } = this.#decryptRow(row);
        if (!body) throw damagedSnapshot(row.bucket, row.key);
        return { ...row, body };
      });
    return { rows: snapshot.rows, ranges: snapshot.ranges, read, close: () => snapshot.close() };
  }

  usage() {
    return this.#inner.usage();
  }

  placeRows() {
    return this.#inner.placeRows();
  }

  close() {
    return this.#inner.close();
  }

  #encrypt(kind: Kind | null, body: Uint8Array): Uint8Array {
    return kind && this.#keyring.has(kind.bucket) ? encrypt(this.#keyring, kind, body) : body;
  }

  /** Rows of other buckets are passed on as they are, because a large one may not be encoded yet. */
  #encryptRow(row: Commit["rows"][number]): Commit["rows"][number] {
    const kind = kindOfRow(row);
    if (!kind || !this.#keyring.has(kind.bucket) || !row.body) return row;
    const { bucket, key, slot, conflict } = row;
    const body = encrypt(this.#keyring, kind, row.body);
    return { bucket, key, slot, conflict, body };
  }

  #decryptRow<R extends RowKey & Pick<RowRead, "body">>(read: R): R {
    const { body } = read;
    const kind = body && isEncrypted(body) ? kindOfRow(read) : null;
    return kind && body ? { ...read, body: open(this.#keyring, kind, body) } : read;
  }

  #decryptLog(records: readonly LogRecord[]): LogRecord[] {
    return records.map((record) => {
      if (!isEncrypted(record.body)) return record;
      const body = open(this.#keyring, kindOfEntry(record.body), record.body);
      if (!body) throw damagedLog(record.pos, record.pos);
      return { ...record, body };
    });
  }

  readonly #encryptLeaf = (leaf: Parameters<Staging["put"]>[1][number]) => {
    if (leaf.body.length === 0) return leaf;
    const rows = decodeRows(leaf.body).map((row) => ({ ...row, body: this.#encrypt(kindOfRow(row), row.body) }));
    return { ...leaf, body: encodeRows(rows) };
  };

  /** A leaf that can no longer be decrypted counts as lost. */
  #decryptLeaf(leaf: Uint8Array | undefined): Uint8Array | undefined {
    if (this.#keyring.isEmpty || !leaf || leaf.length === 0) return leaf;
    const rows: { bucket: string; key: string; body: Uint8Array }[] = [];
    for (const row of decodeRows(leaf)) {
      const { body } = this.#decryptRow(row);
      if (!body) return undefined;
      rows.push({ ...row, body });
    }
    return encodeRows(rows);
  }
}
