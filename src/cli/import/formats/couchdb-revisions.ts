import { BloomFilter } from "../../../kernel/bloom-filter.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import { CliError, EXIT } from "../../framework/exit.ts";
import { formatCount } from "../../output/format.ts";
import { Findings } from "../findings.ts";
import type { Found } from "../json.ts";
import { isObject, valueAt } from "../members.ts";

// A backup or a change feed can have several revisions of a document. This module keeps the revision that CouchDB would return.

/** Limits the memory for documents that occur more than once. The entries of their `_revisions` count, too. */
export const REVISIONS_MAX = 2_000_000;
/** Enough for 60 million documents. */
const FILTER_BYTES_MAX = 128 * 1024 ** 2;

interface Revision {
  readonly id: string;
  /** The number in `_rev`; 0 without a `_rev`. */
  readonly generation: number;
  readonly hash: string;
  /** The hashes of this revision and its ancestors, newest first; empty if the file doesn't list them. */
  readonly history: readonly unknown[];
  readonly isDeleted: boolean;
}

/** True for a row of `_all_docs`, a view or `_changes`, which has its document in `doc`. */
export function isRow({ path }: Found): boolean {
  return path.length === 2 && (path[0] === "rows" || path[0] === "results");
}

/** Reads the file once, and returns its documents or rows without those that are deleted or replaced by another revision. */
export async function currentRevisions(
  read: (findings: Findings) => AsyncIterable<Found>,
  findings: Findings,
  revisionsMax: number = REVISIONS_MAX,
): Promise<AsyncGenerator<Found>> {
  const seen = new BloomFilter(65_536, FILTER_BYTES_MAX);
  // By document, the leaves among the revisions that follow its first one. A false positive of the filter only costs an entry.
  const later = new Map<string, readonly Revision[]>();
  let kept = 0;
  for await (const found of read(new Findings())) {
    const revision = revisionIn(found);
    if (!revision) continue;
    const id = Buffer.from(revision.id);
    const hashes = [fnv1a(id), fnv1a(id, 1)] as const;
    if (seen.mayHave(...hashes)) {
      const before = later.get(revision.id) ?? [];
      const after = withRevision(before, revision);
      later.set(revision.id, after);
      kept += sizeOf(after) - sizeOf(before);
    } else seen.add(...hashes);
    if (kept > revisionsMax)
      throw new CliError(
        EXIT.usage,
        `the file has more than ${formatCount(revisionsMax)} revisions of repeated documents: export the database with _all_docs, which lists each document once`,
      );
  }
  return winners(read(findings), later, findings);
}

async function* winners(
  values: AsyncIterable<Found>,
  later: ReadonlyMap<string, readonly Revision[]>,
  findings: Findings,
): AsyncGenerator<Found> {
  const decided = new Map<string, Revision>();
  for await (const found of values) {
    const revision = revisionIn(found);
    if (!revision) {
      yield found;
      continue;
    }
    const { id } = revision;
    const others = later.get(id);
    const winner = decided.get(id) ?? (others ?? []).reduce(withRevision, [revision]).reduce(better);
    if (others) decided.set(id, winner);
    if (winner.isDeleted) findings.note("left out: deleted documents", id);
    else if (!revision.isDeleted && isSame(revision, winner)) yield found;
    else findings.note("left out: older revisions, and those that lost a conflict", id);
  }
}

/** Returns null for a value that isn't a document or a row. The caller refuses or imports such a value. */
function revisionIn(found: Found): Revision | null {
  let value: unknown;
  try {
    value = JSON.parse(found.text);
  } catch {
    return null;
  }
  if (!isObject(value)) return null;
  const row = isRow(found) ? value : {};
  const document = isRow(found) ? value.doc : value;
  const { _id: id = row.id, _rev, _revisions, _deleted } = isObject(document) ? document : { _id: row.id };
  if (typeof id !== "string") return null;
  const rev = _rev ?? valueAt(row, "value.rev") ?? valueAt(row, "changes.0.rev");
  const [, generation = "0", hash = ""] = /^(\d+)-(.*)$/s.exec(String(rev)) ?? [];
  const history = isObject(_revisions) && Array.isArray(_revisions.ids) ? _revisions.ids : [];
  const isDeleted = _deleted === true || row.deleted === true || (!document && valueAt(row, "value.deleted") === true);
  return { id, generation: Number(generation), hash, history, isDeleted };
}

/** Adds a revision that comes later in the file to the leaves of a document's revision tree. */
function withRevision(leaves: readonly Revision[], added: Revision): readonly Revision[] {
  if (leaves.some((leaf) => descendsFrom(leaf, added))) return leaves;
  return [...leaves.filter((leaf) => !descendsFrom(added, leaf) && !isSame(added, leaf)), added];
}

/** A higher generation is a descendant, unless its history shows another branch. */
function descendsFrom({ generation, history }: Revision, older: Revision): boolean {
  return generation > older.generation && (history[generation - older.generation] ?? older.hash) === older.hash;
}

function isSame(a: Revision, b: Revision): boolean {
  return a.generation === b.generation && a.hash === b.hash;
}

/** CouchDB's order of leaves: live before deleted, then the higher generation, then the higher hash. */
function better(a: Revision, b: Revision): Revision {
  if (a.isDeleted !== b.isDeleted) return a.isDeleted ? b : a;
  if (a.generation !== b.generation) return a.generation > b.generation ? a : b;
  return a.hash > b.hash ? a : b;
}

function sizeOf(leaves: readonly Revision[]): number {
  return leaves.reduce((sum, { history }) => sum + Math.max(1, history.length), 0);
}
