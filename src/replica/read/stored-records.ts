import { decodeRow, type Row } from "../../../crdt/index.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { RowReader } from "./reader.ts";

// Unfiltered reads, for background work that must overlook no record.

const PAGE_BYTES = 2 ** 20;

export interface StoredRecordsOptions {
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly partitions: readonly Partition[];
  readonly reader: Pick<RowReader, "read">;
  readonly buckets: () => Promise<readonly { readonly bucket: string }[]>;
}

/** The records on this disk, including those that clients don't get: expired ones, those that a move migrates, and all
 *  of a shard that comes or goes. Methods reject with Unavailable while storage is damaged. */
export class StoredRecords {
  readonly #options: StoredRecordsOptions;

  constructor(options: StoredRecordsOptions) {
    this.#options = options;
  }

  async buckets(): Promise<string[]> {
    return (await this.#options.buckets()).map(({ bucket }) => bucket);
  }

  async read(key: RowKey): Promise<Row> {
    return (await this.#options.pipeline.rows.read(key)) ?? this.#heal(key);
  }

  /** Empty at the end of the bucket. */
  async page(bucket: string, after: string | undefined, limit: number): Promise<{ key: string; row: Row }[]> {
    const range = { bucket, prefix: "", limit, maxBytes: PAGE_BYTES, ...(after !== undefined && { after }) };
    const reads = await this.#options.store.scanKeys(range);
    // A damaged leaf may be missing entire rows.
    if (this.#options.partitions.some((partition) => partition.damaged.size > 0)) throw damaged();
    const page: { key: string; row: Row }[] = [];
    for (const { key, body } of reads)
      page.push({ key, row: body ? decodeRow(body) : await this.#heal({ bucket, key }) });
    return page;
  }

  async #heal(key: RowKey): Promise<never> {
    await this.#options.reader.read(key);
    throw damaged();
  }
}

function damaged(): Unavailable {
  return new Unavailable("damaged", "storage is damaged and being healed from a peer");
}
