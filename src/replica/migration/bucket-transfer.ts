import type { Dot, DotKey, IdempotencyKey, Part, Row, VersionVector } from "../../../crdt/index.ts";
import { decodeRow, dotKey, EMPTY_ROW, isDocument } from "../../../crdt/index.ts";
import { mergesSomeJson, type Policies } from "../../core/conflicts/policy.ts";
import { toHex } from "../../kernel/bytes.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import { haveDifferentValues } from "../idempotency/receipt-fields.ts";
import { keysOfRequest, type Receipt, readReceipt } from "../idempotency/receipts.ts";
import { type DiskSpaceMonitor, diskFull } from "../limits/disk-space.ts";
import { readAllRows } from "../rows/row-steps.ts";
import type { MigrationWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { ShareOwnership } from "../types/share-owners.ts";
import { Unavailable } from "../types/unavailable.ts";
import { planBeside, planEdits, planInstead, planRemoval } from "./plan.ts";
import { type MigratedRecord, MigrationSource, type MigrationSourceOptions, STEP } from "./source.ts";
import { type SourceRow, valuesToCarry } from "./values.ts";

// A replica's side of a bucket migration: the export from the old home, and the idempotent import into the new one.

const MOVED = { author: "starling", reason: "its bucket lives in another home" };
const NO_PARTS: ReadonlyMap<DotKey, Part> = new Map();

type Plan = MigrationWrite["plan"];

export interface BucketTransferOptions extends MigrationSourceOptions {
  readonly owners: ReplicaSet;
  readonly policies: Pick<Policies, "of">;
  readonly room: DiskSpaceMonitor;
  readonly expiryFilter: Pick<ExpiryFilter, "nowMs">;
}

/** Exports a bucket's records to another replica, and imports another replica's records as new writes. Methods that
 *  write resolve when everything is durable here, and may be retried. They reject with Unavailable. */
export class BucketTransfer {
  readonly source: MigrationSource;
  readonly #options: BucketTransferOptions;

  constructor(options: BucketTransferOptions) {
    this.#options = options;
    this.source = new MigrationSource(options);
  }

  /** The runs whose shares this node may sell here. Null if it can't tell yet. */
  selling(): ShareOwnership | null {
    return this.#options.pipeline.runs.selling();
  }

  /** Makes these records equal to those of the other replica. Requests that were applied there count as applied here,
   *  too (I14).
   *  @param ended the runs whose shares nobody may sell there */
  async migrate(
    bucket: string,
    records: readonly MigratedRecord[],
    attempt: number,
    ended: ReadonlySet<string>,
  ): Promise<void> {
    this.#requireSpace(["ample"]);
    const writes: MigrationWrite[] = [];
    for (const record of records) {
      const at = { bucket, key: record.key };
      writes.push(...record.receipts.map((receipt) => receiptWriteOf(at, attempt, receipt)));
      if (record.body === null) {
        const plan: Plan = (row, next) => planEdits({ row, next }, record.parts);
        if (record.parts.length > 0) writes.push(writeOf(at, attempt, plan));
        continue;
      }
      const tracesAll = mergesSomeJson(this.#options.policies.of(bucket, record.key));
      const from = { ...sourceOf(record, [], ended), tracesAll };
      const parts = await this.#partsFor(at, record);
      const plan: Plan = (row, next) => planInstead({ row, parts, next }, valuesToCarry(from, next.actor));
      writes.push(writeOf(at, attempt, plan));
    }
    await this.#write(writes);
  }

  /** Adds these records' values as siblings of the values here. A request that was applied in both replicas takes
   *  effect once.
   *  @param idempotencyKeyOf the key of a record's import, so that the import is applied once even if a client has
   *  since replaced the values */
  async putBeside(
    bucket: string,
    records: readonly MigratedRecord[],
    idempotencyKeyOf: (of: MigratedRecord) => IdempotencyKey,
    ended: ReadonlySet<string>,
  ): Promise<void> {
    this.#requireSpace(["ample", "low"]);
    const writes: MigrationWrite[] = [];
    for (const record of records) {
      const at = { bucket, key: record.key };
      const from = sourceOf(record, await this.#doubled(at, record), ended);
      const parts = await this.#partsFor(at, record);
      const plan: Plan = (row, next) => planBeside({ row, parts, next }, valuesToCarry(from, next.actor));
      writes.push({ ...writeOf(at, null, plan), idempotencyKey: idempotencyKeyOf(record) });
      writes.push(...record.receipts.map((receipt) => receiptWriteOf(at, null, receipt)));
    }
    await this.#write(writes);
  }

  /** Removes exactly the values that these records had when they were read. */
  removeStrays(bucket: string, records: readonly MigratedRecord[]): Promise<void> {
    const removals = records.map(({ key, body }) => {
      const { cells } = rowOf(body);
      return removalOf({ bucket, key }, null, (dot) => cells.has(dotKey(dot)));
    });
    return this.#write(removals);
  }

  /** Removes one page of a bucket's records.
   *  @param upTo by partition, the values to remove; null: all */
  async clear(
    bucket: string,
    after: string | null,
    { attempt, upTo }: { readonly attempt: number; readonly upTo: readonly VersionVector[] | null },
  ): Promise<{ removed: number; next: string | null }> {
    const { store, pipeline } = this.#options;
    const reads = await store.scanKeys({ bucket, prefix: "", ...STEP, ...(after !== null && { after }) });
    const removals = reads.map(({ key }) => {
      const vector = upTo?.[pipeline.place({ bucket, key }).partition];
      return removalOf({ bucket, key }, attempt, (dot) => vector?.covers(dot) ?? true);
    });
    await this.#write(removals);
    return { removed: reads.length, next: reads.at(-1)?.key ?? null };
  }

  #requireSpace(levels: readonly DiskSpaceMonitor["level"][]): void {
    const { room } = this.#options;
    room.refresh();
    if (room.level === "full") throw diskFull("full");
    if (!levels.includes(room.level)) throw new Unavailable("disk-full", "the disk has little space left");
  }

  async #partsFor(at: RowKey, { parts }: MigratedRecord): Promise<ReadonlyMap<DotKey, Part>> {
    if (parts.length === 0 || !isDocument((await this.#options.pipeline.rows.read(at)) ?? EMPTY_ROW)) return NO_PARTS;
    return this.#options.documents.all(at);
  }

  /** The record's requests that also wrote something here, without the entries that had a different result. A
   *  receipt that was only imported has written nothing. */
  async #doubled(at: RowKey, { receipts }: MigratedRecord): Promise<Receipt[]> {
    const doubled: Receipt[] = [];
    for (const receipt of receipts) {
      const keys = keysOfRequest(
        at,
        toHex(receipt.idempotencyKey.id),
        receipt.duplicates[0]?.atMs || this.#options.expiryFilter.nowMs(),
        true,
      );
      const known = (await readAllRows(this.#options.store, keys)).flatMap((read) =>
        read?.body ? readReceipt(read.body) : [],
      );
      const written = known.flatMap(({ duplicates }) => duplicates.filter(({ adds }) => adds));
      const duplicates = receipt.duplicates.filter((there) =>
        written.some((here) => !haveDifferentValues(here, there)),
      );
      if (duplicates.length > 0) doubled.push({ ...receipt, duplicates });
    }
    return doubled;
  }

  async #write(writes: readonly MigrationWrite[]): Promise<void> {
    const { owners, pipeline } = this.#options;
    owners.mustServe();
    owners.keys.mustBeHere();
    for (const step of pipeline.stepsOf(writes, STEP.limit)) {
      const results = await pipeline.writeInBackground(step);
      const refusal = results.find((result) => result instanceof Error);
      if (refusal) throw refusal;
    }
  }
}

function rowOf(body: Uint8Array | null): Row {
  return body && body.length > 0 ? decodeRow(body) : EMPTY_ROW;
}

function sourceOf({ body, parts }: MigratedRecord, doubled: readonly Receipt[], ended: ReadonlySet<string>): SourceRow {
  return { row: rowOf(body), parts: new Map(parts.map((part) => [dotKey(part.dot), part])), doubled, ended };
}

function writeOf({ bucket, key }: RowKey, attempt: number | null, plan: Plan): MigrationWrite {
  return { kind: "migration", bucket, key, ...MOVED, attempt, isRemoval: false, plan };
}

/** Changes no value, and only makes the receipt's request count as applied here. */
function receiptWriteOf(at: RowKey, attempt: number | null, receipt: Receipt): MigrationWrite {
  const { idempotencyKey, duplicates } = receipt;
  return { ...writeOf(at, attempt, () => []), idempotencyKey, digest: duplicates[0]?.digest };
}

function removalOf(at: RowKey, attempt: number | null, isRemoved: (dot: Dot) => boolean): MigrationWrite {
  const plan: Plan = ({ cells }, next) =>
    planRemoval({ next }, [...cells.values()].map(({ dot }) => dot).filter(isRemoved));
  return { ...writeOf(at, attempt, plan), isRemoval: true };
}
