import { ENGINES } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Page, ScanResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";
import type { RecordView } from "../values/record-view.ts";

// Turns a page of rows into record views, and loads the content of the documents among them.

/** Documents are assembled one by one, in memory. So a page ends early if its documents are large. */
const DOCUMENTS_BYTES = 2 ** 20;
const DOCUMENTS_MS = 500;

export interface ViewPage {
  readonly rows: readonly { readonly row: RowKey & ScanResult; readonly recordView: RecordView }[];
  readonly next: RowKey | null;
}

/** The views of a page's records, built from their rows alone, without the content of documents. */
export function viewPage(local: LocalShard, { rows, next }: Page): ViewPage {
  const views = rows.flatMap((row) => {
    // A scan decodes its rows anew, so a cached view would never be found again.
    const recordView = local.writtenViewOf(row, row);
    return recordView ? [{ row, recordView }] : [];
  });
  return { rows: views, next };
}

/** Like `viewPage`, with the content of documents. The result may end before the given page does; its `next` says where to continue. */
export async function loadPage(local: LocalShard, page: Page): Promise<ViewPage> {
  const { clock } = local.env;
  const untilMs = clock.monotonicMs() + DOCUMENTS_MS;
  const { rows, next } = viewPage(local, page);
  const loadedRows: ViewPage["rows"][number][] = [];
  let bytes = 0;
  for (const { row, recordView } of rows) {
    if (!recordView.lacksDocument) {
      loadedRows.push({ row, recordView });
      continue;
    }
    const last = loadedRows.at(-1);
    if (last && bytes > 0 && (bytes > DOCUMENTS_BYTES || clock.monotonicMs() > untilMs))
      return { rows: loadedRows, next: last.row };
    const loaded = await loadRow(local, row, recordView);
    if (!loaded.recordView) continue;
    for (const json of loaded.recordView.documents?.values() ?? []) bytes += json.length;
    loadedRows.push({ row: { ...row, ...loaded.read }, recordView: loaded.recordView });
  }
  return { rows: loadedRows, next };
}

async function loadRow(
  local: LocalShard,
  row: RowKey & ScanResult,
  recordView: RecordView,
): Promise<{ readonly read: ScanResult; readonly recordView: RecordView | null }> {
  try {
    return await local.loadDocuments(row, { read: { ...row, keyHash: local.replica.hashOf(row) }, recordView });
  } catch (error) {
    // A document that can't be written as JSON must not hide all others.
    if (!(error instanceof InputError && error.slug === "too-deep")) throw error;
    const problemJson = JSON.stringify({ problem: error.slug, detail: error.message });
    return { read: row, recordView: recordView.withDocuments(new Map(ENGINES.map((engine) => [engine, problemJson]))) };
  }
}
