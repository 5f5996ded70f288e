import type { AgreedTable } from "../../src/core/metadata/tables.ts";
import {
  type Copied,
  type KeptTable,
  type Notes,
  type StoredVectors,
  TableDamaged,
  type TableFile,
  type TableFiles,
  type Watermark,
} from "../../src/db/sql/backend.ts";
import { storedRow, type TableRow } from "../../src/db/sql/rows.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { KeyRange, RowRead } from "../../src/storage/store.ts";

interface Kept {
  readonly rows: Map<string, TableRow>;
  readonly notes: Map<string, string>;
  mark: Watermark | null;
  bound: StoredVectors;
  /** It has the records as they were at one moment: since the mark that followed on looking through them. */
  isWhole: boolean;
  /** Of who has it open: a process that ended writes no more. */
  user: SimTable | null;
}

/** One of so many starts finds its file lost, and of so many writes one finds it damaged. */
const LOST = 4;
const DAMAGED = 150;
/** And of so many pages one can't be copied. */
const REFUSED = 5;
const PAGE = { limit: 10, maxBytes: 2 ** 20 };

/** What lies on the machine's disk, some time after it was asked for. */
type ReadStored = (range: KeyRange) => Promise<readonly RowRead[]>;

/** A machine's tables, which outlive its processes. */
export class SimTables implements TableFiles {
  readonly copiesFrom = 0;
  readonly #rng: Rng;
  readonly #readStored: ReadStored;
  readonly #kept = new Map<string, Kept>();
  /** Files are well from now on. */
  isOver = false;
  /** Called after each transaction of a whole table: SQL may show these rows. */
  onShown: (table: AgreedTable, rows: ReadonlyMap<string, TableRow>) => void = () => {};
  /** False while the node's replica catches up. */
  isReplicaWhole: () => boolean = () => true;

  constructor(rng: Rng, readStored: ReadStored) {
    this.#rng = rng;
    this.#readStored = readStored;
  }

  async open(table: KeptTable): Promise<TableFile> {
    const known = this.#kept.get(nameOf(table));
    const isLost = !this.isOver && this.#rng.below(LOST) === 0;
    const kept: Kept =
      known && !isLost
        ? known
        : { rows: new Map(), notes: new Map(), mark: null, bound: [], isWhole: false, user: null };
    this.#kept.set(nameOf(table), kept);
    kept.user = new SimTable(kept, {
      table,
      readStored: this.#readStored,
      isDamaged: () => !this.isOver && this.#rng.below(DAMAGED) === 0,
      isRefused: () => this.#rng.below(REFUSED) === 0,
      isReplicaWhole: () => this.isReplicaWhole(),
      onShown: (rows) => this.onShown(table, rows),
    });
    return kept.user;
  }

  async remove(table: KeptTable): Promise<void> {
    this.#kept.delete(nameOf(table));
  }

  async keepOnly(tables: readonly KeptTable[]): Promise<void> {
    const names = tables.map(nameOf);
    for (const name of this.#kept.keys()) if (!names.includes(name)) this.#kept.delete(name);
  }

  /** The names of all files. */
  get names(): string[] {
    return [...this.#kept.keys()].sort();
  }

  /** In the order of their keys' bytes. The file of a bucket in a home is found by `firstShard`. */
  rowsOf(table: KeptTable): readonly TableRow[] {
    return [...(this.#kept.get(nameOf(table))?.rows.values() ?? [])].sort((a, b) => compare(a.key, b.key));
  }
}

interface Machine {
  readonly table: AgreedTable;
  readonly readStored: ReadStored;
  readonly isDamaged: () => boolean;
  readonly isRefused: () => boolean;
  readonly isReplicaWhole: () => boolean;
  readonly onShown: (rows: Kept["rows"]) => void;
}

class SimTable implements TableFile {
  readonly watermark: Watermark | null;
  readonly bound: StoredVectors;
  readonly notes: ReadonlyMap<string, string>;
  readonly #kept: Kept;
  readonly #machine: Machine;
  /** True while the table refuses queries. The first write after its replica has caught up may still have older rows. */
  #isTorn = false;

  constructor(kept: Kept, machine: Machine) {
    this.#kept = kept;
    this.#machine = machine;
    this.watermark = kept.mark;
    this.bound = kept.bound;
    this.notes = new Map(kept.notes);
  }

  async copy(after: string | null): Promise<Copied | null> {
    const { table, readStored, isRefused } = this.#machine;
    if (isRefused()) return null;
    const { bucket, prefix = "" } = table.declaration;
    const found = await readStored({ bucket, prefix, ...PAGE, ...(after !== null && { after }) });
    const next = found.at(-1)?.key ?? null;
    const shown = found.map((read) => ({ key: read.key, row: storedRow(table.declaration, read) }));
    await this.fill(
      after,
      next,
      shown.flatMap(({ row }) => (row === "unclear" || row === null ? [] : [row])),
    );
    const unclear = shown.flatMap(({ key, row }) => (row === "unclear" ? [key] : []));
    return { looked: found.length, next, unclear };
  }

  endCopy(): void {}

  async fill(after: string | null, upTo: string | null, rows: readonly TableRow[]): Promise<void> {
    this.#change((kept) => {
      kept.isWhole = false;
      for (const key of kept.rows.keys())
        if ((after === null || compare(key, after) > 0) && (upTo === null || compare(key, upTo) <= 0))
          kept.rows.delete(key);
      for (const row of rows) kept.rows.set(row.key, row);
    });
  }

  async write(
    rows: readonly TableRow[],
    gone: readonly string[],
    mark: Watermark | null,
    bound?: StoredVectors,
  ): Promise<void> {
    this.#change((kept) => {
      for (const row of rows) kept.rows.set(row.key, row);
      for (const key of gone) kept.rows.delete(key);
      if (bound) kept.bound = bound;
      if (mark) {
        kept.mark = mark;
        kept.isWhole = mark.seen.length > 0;
      }
      if (this.#isTorn) this.#isTorn = !this.#machine.isReplicaWhole();
      else if (kept.isWhole) this.#machine.onShown(kept.rows);
    });
  }

  /** Only a replica that catches up excuses a part of a change. */
  tear(): void {
    this.#isTorn ||= !this.#machine.isReplicaWhole();
  }

  async writeNoted(rows: readonly TableRow[], gone: readonly string[], notes: Notes): Promise<void> {
    this.#change((kept) => {
      for (const row of rows) kept.rows.set(row.key, row);
      for (const key of gone) kept.rows.delete(key);
      for (const [name, text] of notes)
        if (text === null) kept.notes.delete(name);
        else kept.notes.set(name, text);
    });
  }

  async keys(after: string | null, limit: number): Promise<readonly string[]> {
    const later = [...this.#kept.rows.keys()].filter((key) => after === null || compare(key, after) > 0);
    return later.sort(compare).slice(0, limit);
  }

  async index(): Promise<void> {}

  async expire(nowMs: number): Promise<void> {
    this.#change(({ rows }) => {
      for (const { key, expiresMs } of rows.values()) if (expiresMs !== null && expiresMs <= nowMs) rows.delete(key);
    });
  }

  async close(): Promise<void> {
    if (this.#kept.user === this) this.#kept.user = null;
  }

  #change(change: (kept: Kept) => void): void {
    if (this.#kept.user !== this) return;
    if (this.#machine.isDamaged()) throw new TableDamaged("the file is damaged");
    change(this.#kept);
  }
}

function nameOf({ table, version, firstShard }: KeptTable): string {
  return firstShard === undefined ? `${table}.${version}` : `${table}.${version}.${firstShard}`;
}

/** As UTF-8 compares. */
function compare(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
