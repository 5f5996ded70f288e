import { EMPTY_ROW, type Row, withChanges } from "../../../crdt/index.ts";
import { isAuxRow, recordOfAuxRow } from "../../../src/replica/rows/aux-rows.ts";
import type { RowKey } from "../../../src/storage/store.ts";
import { type KeyId, keyId } from "./history.ts";

// A disk may have a large record in two parts: an earlier version, and the changes since (src/replica/rows/delta-rows.ts).

const CHANGES = "$changes";

/** The records that one disk's rows stand for. */
export class StoredRows {
  readonly #bases = new Map<KeyId, Row>();
  readonly #changes = new Map<KeyId, Row>();

  clear(): void {
    this.#bases.clear();
    this.#changes.clear();
  }

  /** Notes the rows of one commit, and returns the records that they concern. Null is a record without a row. */
  write(
    rows: Iterable<RowKey & { readonly body: Uint8Array | null }>,
    decoded: { of(body: Uint8Array): Row },
  ): Map<KeyId, Row | null> {
    const ids = new Set<KeyId>();
    for (const row of rows) {
      if (isAuxRow(row) && row.bucket !== CHANGES) continue;
      const [part, id] = isAuxRow(row) ? [this.#changes, keyId(recordOfAuxRow(row).record)] : [this.#bases, keyId(row)];
      if (row.body === null) part.delete(id);
      else part.set(id, decoded.of(row.body));
      ids.add(id);
    }
    return new Map([...ids].map((id) => [id, this.#recordOf(id)]));
  }

  #recordOf(id: KeyId): Row | null {
    const [base, changes] = [this.#bases.get(id), this.#changes.get(id)];
    return changes ? withChanges(base ?? EMPTY_ROW, changes) : (base ?? null);
  }
}
