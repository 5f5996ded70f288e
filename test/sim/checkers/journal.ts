import type { Cell, DotKey, DuplicatedValue, Duplicates, Row } from "../../../crdt/index.ts";
import { dotKey, EMPTY_ROW, isTombstone, mayExpire, onceOf, samePath } from "../../../crdt/index.ts";
import { equalBytes } from "../../../src/kernel/bytes.ts";
import { readJournalRecord } from "../../../src/replica/write/conflict-journal.ts";
import type { JournalRecord } from "../../../src/storage/store.ts";
import type { DiskState, Written } from "./disk-state.ts";
import type { KeyId } from "./history.ts";
import { keyId } from "./history.ts";
import { conflictDots, without } from "./naive.ts";

/** The concurrent values of a key that a commit takes from a disk, and that no journal record of it holds. */
export function journalGap(
  { applied, damaged, rows }: Pick<DiskState, "applied" | "damaged" | "rows">,
  id: KeyId,
  after: Row,
  commit: { readonly journal: readonly JournalRecord[]; readonly writes: readonly Written[] },
): DotKey[] {
  if (damaged.has(id)) return []; // what it can't read, it can't record
  // A copy of a value that is over shows to nobody.
  const before = onceOf(rows.get(id) ?? EMPTY_ROW);
  if (before.cells.size < 2) return [];
  // What ends goes without a record.
  if (mayExpire(before)) return [];
  const missing = without(before.cells.keys(), after.cells);
  if (missing.length === 0) return []; // most changes: no need to know what conflicts
  const writes = commit.writes.filter(({ key }) => keyId(key) === id);
  const copies = rows.get(id)?.copies;
  const hidden = new Set(after.copies?.values.flatMap((value) => (isHidden(value) ? value.dots.map(dotKey) : [])));
  // A duplicate that this commit both adds and removes is no longer in the row's list.
  for (const dot of duplicatesOfReplaced(writes, applied, rows.get(id) ?? EMPTY_ROW)) hidden.add(dot);
  // A tombstone hides a value that arrives in this commit, so that value conflicts with nothing.
  const tombstones = [...(rows.get(id)?.cells ?? [])].filter(([, cell]) => isTombstone(cell));
  const stored = { ...before, cells: new Map([...before.cells, ...tombstones]) };
  const gone = missing.filter((dot) => conflictDots(cellsBeside(dot, stored, { copies, hidden, writes })).has(dot));
  if (gone.length === 0) return [];
  const kept = new Set<string>();
  for (const record of commit.journal)
    if (keyId(record) === id) for (const { dot } of readJournalRecord(record).lost) kept.add(dotKey(dot));
  return gone.filter((dot) => !kept.has(dot));
}

/** The values of these writes whose request the disk had from another node, and whose value from there it had removed already. */
function duplicatesOfReplaced(writes: readonly Written[], applied: ReadonlySet<Written>, before: Row): DotKey[] {
  return writes.flatMap(({ key, entry: { request, alike }, cells }) => {
    if (!request || !alike?.hasSameValues) return [];
    const replaced = [...applied]
      .filter((other) => keyId(other.key) === keyId(key) && !writes.includes(other))
      .filter((other) => other.entry.request && equalBytes(other.entry.request.id, request.id))
      .flatMap((other) => [...other.cells].filter(([dot]) => !before.cells.has(dot)));
    return [...cells]
      .filter(([, { path }]) => replaced.some(([, cell]) => samePath(cell.path, path)))
      .map(([dot]) => dot);
  });
}

const isHidden = ({ isOver, stands }: DuplicatedValue): boolean => isOver && !stands;

/** What stood in the row when the write came that took this dot: an earlier one of the same commit may have settled its conflict. */
function cellsBeside(
  dot: DotKey,
  { cells, stubs }: Row,
  {
    copies,
    hidden,
    writes,
  }: {
    readonly copies: Duplicates | undefined;
    /** Values whose copies were removed: from some write on they show to nobody. */
    readonly hidden: ReadonlySet<DotKey>;
    readonly writes: readonly Written[];
  },
): ReadonlyMap<DotKey, Cell> {
  const now = new Map([...cells].filter(([one]) => !hidden.has(one)));
  // Two nodes took one request: when one copy of its value goes, the other shows to nobody.
  const twins = copies?.values.map(({ dots }) => dots.map(dotKey)) ?? [];
  const taken = new Set(stubs.keys()); // also before it came
  for (const write of writes) {
    if (write.removes.has(dot)) break;
    for (const gone of write.removes) {
      for (const one of twins.find((dots) => dots.includes(gone)) ?? [gone]) now.delete(one);
      taken.add(gone);
    }
    for (const [added, cell] of write.cells) if (!taken.has(added) && !hidden.has(added)) now.set(added, cell);
  }
  return now;
}
