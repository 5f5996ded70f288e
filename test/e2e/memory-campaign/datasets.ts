// The records that readers read and that background work handles.

import type { Rng } from "../../../src/kernel/rng.ts";
import { jsonBody, send } from "./http.ts";
import type { Ledger } from "./ledger.ts";
import { HOME, type Node, type Nodes } from "./nodes.ts";
import { forEach, type Operator } from "./operator.ts";
import { putBatch, type RecordKey, recordAt } from "./records.ts";
import { jsonValue, KIB, MIB, VALUE_BYTES_MAX } from "./values.ts";

/** Readers share a few datasets, because filling one for each round would take most of the time. */
const SHARED_SIZES = [1, 100, 5_000, 100_000, 1_000_000, VALUE_BYTES_MAX];
const BATCH_ITEMS = 250;

export interface Dataset {
  readonly bucket: string;
  readonly records: readonly RecordKey[];
  readonly valueBytes: number;
  /** A feed token from before the first record. */
  readonly token: string;
}

export interface DatasetParts {
  readonly nodes: Nodes;
  readonly operator: Operator;
  readonly ledger: Ledger;
  readonly rng: Rng;
  /** The size of a dataset of large values. */
  readonly datasetBytes: number;
}

export const bucketNamed = (name: string, isInHome: boolean): string => (isInHome ? HOME.buckets[0] : "") + name;

export class Datasets {
  /** The number of records in a dataset of small values. */
  readonly recordsMax: number;
  readonly #parts: DatasetParts;
  readonly #shared = new Map<string, Promise<Dataset>>();
  readonly #tables = new Map<string, Promise<string>>();

  constructor(parts: DatasetParts) {
    this.#parts = parts;
    this.recordsMax = Math.ceil(parts.datasetBytes / (64 * KIB));
  }

  /** As many keys as a dataset of such values has. */
  keys(bucket: string, prefix: string, valueBytes: number): RecordKey[] {
    const length = Math.min(this.recordsMax, Math.ceil(this.#parts.datasetBytes / valueBytes));
    return Array.from({ length }, (_, i) => recordAt(bucket, `${prefix}${i}`));
  }

  async fill(node: Node, records: readonly RecordKey[], valueBytes: number): Promise<void> {
    const { operator, ledger, rng } = this.#parts;
    const items = Math.min(BATCH_ITEMS, Math.ceil(MIB / valueBytes));
    const length = Math.ceil(records.length / items);
    const batches = Array.from({ length }, (_, i) => records.slice(i * items, (i + 1) * items));
    const write = (batch: readonly RecordKey[]): Promise<void> => {
      const changes = batch.map((record) => [record, jsonValue(rng, valueBytes)] as const);
      return operator.persist(`filling ${batch[0]?.bucket}`, node, (caller) => putBatch(caller, ledger, changes));
    };
    await forEach(batches, write, 2);
  }

  /** A dataset that lasts for the whole campaign, with values of at most this size. */
  shared(bytesMax: number, isInHome: boolean): Promise<Dataset> {
    const valueBytes = SHARED_SIZES.findLast((bytes) => bytes <= bytesMax) ?? 1;
    const bucket = bucketNamed(`shared${valueBytes}`, isInHome);
    return this.#shared.getOrInsertComputed(bucket, async () => {
      const token = await this.#tokenOf(bucket);
      const records = this.keys(bucket, "record/", valueBytes).map((record) => ({ ...record, isLasting: true }));
      await this.fill(this.#parts.nodes.at(0), records, valueBytes);
      return { bucket, records, valueBytes, token };
    });
  }

  /** The name of a table with the columns `key` and `content`, once every node has built it. */
  tableOf({ bucket }: Dataset): Promise<string> {
    const { operator, nodes } = this.#parts;
    return this.#tables.getOrInsertComputed(bucket, async () => {
      const table = jsonBody({ bucket, columns: [{ name: "content", type: "text", path: [] }] });
      await operator.send(nodes.at(0), { method: "PUT", path: `/v1/tables/${bucket}?timeoutMs=30000`, body: table });
      await forEach(nodes.all, (node) => this.#tableIsBuilt(node, bucket));
      return bucket;
    });
  }

  async #tableIsBuilt(node: Node, table: string): Promise<void> {
    const query = { method: "POST", path: "/v1/query", body: jsonBody({ sql: `SELECT key FROM ${table} LIMIT 1` }) };
    await this.#parts.operator.persist(`building table ${table}`, node, async (caller) => {
      if ((await send(caller, { path: `/v1/tables/${table}`, mayBeAbsent: true })).status === 404) return false;
      return send(caller, { ...query, refusals: ["table-building"] });
    });
  }

  #tokenOf(bucket: string): Promise<string> {
    const call = { path: `/v1/changes?bucket=${bucket}`, headers: { accept: "application/x-ndjson" } };
    return this.#parts.operator.persist(`following ${bucket}`, this.#parts.nodes.at(0), async (caller) => {
      let text = "";
      const token = (): string | undefined => /"token":"([^"]+)"/.exec(text)?.[1];
      const onData = (piece: Buffer): boolean => {
        text += piece.toString();
        return token() !== undefined;
      };
      await send(caller, { ...call, onData, isStream: true });
      return token() ?? false;
    });
  }
}
