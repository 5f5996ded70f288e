import type { Policies } from "../../core/conflicts/policy.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { sorted } from "../../core/metadata/state.ts";
import type { AgreedTable } from "../../core/metadata/tables.ts";
import { KeyIndex } from "../../kernel/key-index.ts";
import type { RuleRanges } from "../../kernel/key-ranges.ts";
import type { Env } from "../../runtime/env/env.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { TableStatus } from "./api.ts";
import type { KeptTable, TableFiles } from "./backend.ts";
import { Materializer } from "./materializer.ts";
import { type MaterializerParts, type OnChange, stateOf, type TableMaterializer } from "./table-state.ts";

// Reconciles this node's materialized tables with the declarations in the control plane.

export interface TablesParts {
  readonly replica: MaterializerParts["replica"];
  readonly policies: Pick<Policies, "of" | "fingerprintOf">;
  readonly plane: { readonly state: Pick<ControlState, "tables"> | null; onChange(listener: () => void): () => void };
  readonly env: Pick<Env, "clock" | "timers" | "log">;
  readonly files: TableFiles;
  /** Without this part the node keeps all tables from its own replica. */
  readonly homes?: TableHomes;
}

/** How homes affect the tables of a node. Each method uses the node's current state. */
export interface TableHomes extends Required<Pick<MaterializerParts, "mayHaveMoved">> {
  /** The table as this node is to keep it; null if only other nodes keep it. */
  place(table: AgreedTable): KeptTable | null;
  /** Begins to keep a table of a bucket in a home. */
  begin(table: KeptTable, onChange: OnChange): TableMaterializer;
}

type Wanted = ReadonlyMap<string, KeptTable>;

const isSame = (a: KeptTable, b: KeptTable | undefined): boolean =>
  a.version === b?.version && a.firstShard === b.firstShard;

/** The declared version of a table. Until it is built, the earlier version serves queries. */
interface Kept {
  readonly now: TableMaterializer;
  readonly before: TableMaterializer | null;
}

/** Maintains the tables that the cluster has declared. Without tables this costs nothing. */
export class Tables {
  readonly #parts: TablesParts;
  readonly #kept = new Map<string, Kept>();
  readonly #mutex = new Mutex();
  readonly #listeners = new Set<(table: string) => void>();
  /** The listeners for row changes, by table and key range. */
  readonly #rowListeners = new Map<string, KeyIndex<() => void>>();
  readonly #stopFollowing: () => void;
  #wanted: Wanted | null = null;

  constructor(parts: TablesParts) {
    this.#parts = parts;
    this.#stopFollowing = parts.plane.onChange(() => this.#checkDeclarations());
    this.#checkDeclarations();
  }

  /** The tables that can answer queries. */
  get ready(): readonly KeptTable[] {
    return this.answering.map(({ table }) => table);
  }

  /** The materializers of the tables in `ready`. */
  get answering(): readonly TableMaterializer[] {
    return [...(this.#wanted?.values() ?? [])].flatMap(({ table, firstShard }) => {
      const kept = this.#kept.get(table);
      const materializer = kept?.now.isReady ? kept.now : kept?.before;
      return materializer?.isReady && materializer.table.firstShard === firstShard ? [materializer] : [];
    });
  }

  /** The names of the tables that will answer queries once they have caught up with their replica. */
  get catchingUp(): readonly string[] {
    return [...this.#kept].flatMap(([name, { now, before }]) =>
      !now.isReady && (now.isCatchingUp || before?.isCatchingUp) ? name : [],
    );
  }

  get statuses(): readonly TableStatus[] {
    return sorted(this.#wanted ?? new Map<string, KeptTable>()).map((wanted) => {
      const { table, version, declaration } = wanted;
      const now = this.#kept.get(table)?.now;
      return { table, version, declaration, ...stateOf(now && isSame(wanted, now.table) ? now : null) };
    });
  }

  /** True if this node keeps the table for a bucket in a home. */
  hasHome(name: string): boolean {
    return this.#wanted?.get(name)?.firstShard !== undefined;
  }

  /** Calls `listener` with the name of each table whose state, or any of whose rows, may have changed, until the returned function is
   *  called. Changes of known keys go to `onRows` instead. */
  onChange(listener: (table: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls `listener` after changes of the rows with these keys (null: all), until the returned function is called. */
  onRows(name: string, ranges: RuleRanges, listener: () => void): () => void {
    const index = this.#rowListeners.get(name) ?? new KeyIndex();
    this.#rowListeners.set(name, index);
    const remove = index.add(ranges ?? [{ prefix: "", isExact: false }], listener);
    return () => {
      remove();
      if (index.isEmpty && this.#rowListeners.get(name) === index) this.#rowListeners.delete(name);
    };
  }

  /** Called if a table's file can't be read: the table is then built again. */
  damaged(name: string): void {
    const kept = this.#kept.get(name);
    (kept?.now.isReady ? kept.now : kept?.before)?.damage();
  }

  async stop(): Promise<void> {
    this.#stopFollowing();
    await this.#mutex.run(async () => {
      await Promise.all([...this.#kept.values()].flatMap(({ now, before }) => [now.stop(), before?.stop()]));
    });
  }

  #checkDeclarations(): void {
    const { state } = this.#parts.plane;
    for (const { now } of this.#kept.values()) now.wake();
    if (state === null) return;
    const { homes } = this.#parts;
    const tables = [...state.tables.values()].flatMap((table) => (homes ? (homes.place(table) ?? []) : table));
    const known = this.#wanted;
    if (known?.size === tables.length && tables.every((table) => isSame(table, known.get(table.table)))) return;
    const wanted = new Map(tables.map((table) => [table.table, table]));
    this.#wanted = wanted;
    void this.#mutex.run(() => this.#reconcile(wanted, known === null));
  }

  async #reconcile(declared: Wanted, isFirst: boolean): Promise<void> {
    if (isFirst) await this.#parts.files.keepOnly([...declared.values()]);
    for (const [name, { now, before }] of this.#kept) {
      const table = declared.get(name);
      if (isSame(now.table, table)) continue;
      this.#kept.delete(name);
      // The rows of another home are out of date from now on, and may not be allowed here.
      const isInSameHome = table !== undefined && table.firstShard === now.table.firstShard;
      const last = !isInSameHome ? null : now.isReady ? now : before;
      for (const materializer of [now, before])
        if (materializer && materializer !== last) await this.#end(materializer);
      if (table) this.#kept.set(name, { now: this.#begin(table), before: last });
      this.#notify(name);
    }
    for (const [name, table] of declared)
      if (!this.#kept.has(name)) this.#kept.set(name, { now: this.#begin(table), before: null });
  }

  #begin(table: KeptTable): TableMaterializer {
    const { homes } = this.#parts;
    const onChange: OnChange = (materializer, keys) => this.#changed(materializer, keys);
    if (homes && table.firstShard !== undefined) return homes.begin(table, onChange);
    return new Materializer({ ...this.#parts, ...(homes && { mayHaveMoved: homes.mayHaveMoved }), onChange }, table);
  }

  async #end(materializer: TableMaterializer): Promise<void> {
    await materializer.stop();
    await this.#parts.files.remove(materializer.table);
  }

  #changed(materializer: TableMaterializer, keys?: readonly string[]): void {
    const name = materializer.table.table;
    const kept = this.#kept.get(name);
    if (kept?.before && kept.now === materializer && materializer.isReady) {
      const { before } = kept;
      this.#kept.set(name, { now: materializer, before: null });
      void this.#mutex.run(() => this.#end(before));
      this.#notify(name);
    } else if (kept?.before?.isReady && kept.now === materializer)
      return; // no statement reads the next version yet
    else if (keys) this.#notifyRows(name, keys);
    else this.#notify(name);
  }

  #notifyRows(name: string, keys: readonly string[]): void {
    for (const listener of this.#rowListeners.get(name)?.findAny(keys) ?? []) listener();
  }

  #notify(name: string): void {
    for (const listener of this.#listeners) listener(name);
  }
}
