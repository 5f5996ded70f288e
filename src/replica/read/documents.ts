import type { Dot, DotKey, Part, VersionVector } from "../../../crdt/index.ts";
import { dotKey, isDocument, valueInSteps } from "../../../crdt/index.ts";
import { finishInTurns } from "../../storage/mutex.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import { documentOf, noPartRow, partRow, partsBucket, partsOfDocument, readPart } from "../rows/document-parts.ts";
import { rowId } from "../rows/row-ids.ts";
import type { ReadResult } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import type { WorkingRow } from "../write/transaction.ts";

// Reads the stored parts of collaborative documents, because a row holds only their dots.

/** A record that is a document, with the parts that its live edits lead to. */
export interface DocumentRead extends ReadResult {
  /** Each part comes after all parts that it extends. */
  readonly parts: readonly Part[];
}

export interface DocumentStoreOptions {
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly read: (key: RowKey) => Promise<ReadResult>;
  /** Gives other work a turn. */
  readonly pause: () => Promise<void>;
  /** Called if a part is damaged or missing: fetches it from a peer. Resolves when the document is complete, or after a
   *  timeout. */
  readonly complete: (key: RowKey, isWhole: () => Promise<boolean>) => Promise<void>;
}

/** Reading one page blocks the event loop for a few ms. */
const PAGE = { limit: 200, maxBytes: 2 ** 20 };
/** If a commit comes between the two reads, the row that was read first leads to other parts. Then both are read
 *  again. */
const TRIES = 2;

/** The parts of documents, as this node has them. */
export class DocumentStore {
  readonly #options: DocumentStoreOptions;

  constructor(options: DocumentStoreOptions) {
    this.#options = options;
  }

  /** Reads a record and, where it is a document, its parts. */
  async read(key: RowKey): Promise<DocumentRead> {
    let document = await this.#readStored(key);
    if (!document)
      await this.#options.complete(key, async () => {
        document = await this.#readStored(key);
        return document !== null;
      });
    if (document) return document;
    throw new Unavailable(
      "damaged",
      "part of this document is damaged and no peer could heal it yet; try another node",
    );
  }

  /** Null when a part is missing. */
  async #readStored(key: RowKey): Promise<DocumentRead | null> {
    for (let tried = 0; tried < TRIES; tried++) {
      const record = await this.#options.read(key);
      const live = liveEdits(record);
      if (live.length === 0) return { ...record, parts: [] };
      const { parts, missing } = await finishInTurns(valueInSteps(live, await this.all(key)), this.#options.pause);
      if (missing.length === 0) return { ...record, parts };
    }
    return null;
  }

  /** All undamaged parts of a document that are stored here, whether a live edit leads to them or not. */
  async all(key: RowKey): Promise<Map<DotKey, Part>> {
    const parts = new Map<DotKey, Part>();
    const range = { ...partsOfDocument(key), ...PAGE };
    for (let after: string | undefined; ;) {
      const reads = await this.#options.store.scanKeys(after === undefined ? range : { ...range, after });
      const last = reads.at(-1);
      if (!last) return parts;
      for (const read of reads) {
        const part = readPart(read);
        if (part) parts.set(dotKey(part.dot), part);
      }
      after = last.key;
    }
  }

  /** Returns a predicate that is true for an edit whose base nobody will extend any more, because the edit is stable. */
  settled(key: RowKey): (dot: Dot) => boolean {
    const { pipeline } = this.#options;
    const { partition } = pipeline.place(key);
    return (dot) => pipeline.stability.covers(partition, dot);
  }

  /** Is everything stable that `vector` covers in the partition of this record? */
  isKnownToAll(key: RowKey, vector: VersionVector): boolean {
    const { pipeline } = this.#options;
    return pipeline.stability.reaches(pipeline.place(key).partition, vector);
  }

  /** Replaces parts by equivalent ones. Nothing changes for readers. Returns false if the disk was full. */
  replace(key: RowKey, put: readonly Part[], drop: readonly Part[]): Promise<boolean> {
    const { pipeline } = this.#options;
    const place = pipeline.place(key);
    const rows = [...drop.map(({ dot }) => noPartRow(place, dot)), ...put.map((part) => partRow(place, part))];
    const freedBytes = drop.reduce((sum, { update }) => sum + update.length, 0);
    return pipeline.housekeep(commitOf({ rows, freedBytes }));
  }

  /** Lists documents that have parts here, in the order of their keys.
   *  @param after where the last call ended */
  async list(after: string | null): Promise<{ documents: RowKey[]; next: string | null }> {
    const range = { bucket: partsBucket, prefix: "", ...PAGE };
    const reads = await this.#options.store.scanKeys(after === null ? range : { ...range, after });
    const documents = new Map(
      reads.map((read) => {
        const { document } = documentOf(read);
        return [`${document.bucket}/${document.key}`, document];
      }),
    );
    return { documents: [...documents.values()], next: reads.at(-1)?.key ?? null };
  }
}

function liveEdits({ row }: Pick<ReadResult, "row">): Dot[] {
  return [...row.cells.values()].filter(({ content }) => content.kind === "document").map(({ dot }) => dot);
}

/** Finds documents in a commit that still exist, but lost an edit that no other edit extends: a deletion had not seen
 *  all edits. */
export function thinnedOut({ rows, edits }: Pick<Published, "rows" | "edits">): ReadonlySet<WorkingRow> {
  const documents = rows.filter(({ row }) => isDocument(row));
  if (documents.length === 0) return NONE;
  const received = new Map<string, Part[]>();
  for (const { place, part } of edits) received.set(rowId(place), [...(received.get(rowId(place)) ?? []), part]);
  return new Set(documents.filter((working) => isThinned(working, received.get(working.id) ?? [])));
}

const NONE: ReadonlySet<WorkingRow> = new Set();

function isThinned({ before, row }: WorkingRow, received: readonly Part[]): boolean {
  const extended = new Set(received.flatMap((part) => part.extends.map(dotKey)));
  const latest = [...liveEdits({ row: before }), ...received.map(({ dot }) => dot)].map(dotKey);
  return latest.some((dot) => !row.cells.has(dot) && !extended.has(dot));
}
