import { InputError } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";
import type { MemorySizes } from "../../kernel/memory-sizes.ts";
import type { Clock, Env } from "../../runtime/env/env.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import type { Link } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import { stepWeight } from "../rows/row-steps.ts";
import {
  SNAPSHOT_CLOSE,
  SNAPSHOT_OPEN,
  SNAPSHOT_READ,
  type SnapshotOpen,
  type SnapshotOpened,
  type SnapshotRows,
  type WireRow,
} from "./messages.ts";

// The client side of snapshot transfer: it reads the pages that snapshot/server.ts serves. The batch sizes of a
// transfer bound its memory.

const MIB = 2 ** 20;

/** How much of a snapshot is handled at a time. */
export interface SnapshotSizes {
  /** The size of one part on the sender's disk. Larger: the part stays there for longer; smaller: more snapshots. */
  readonly partBytes: number;
  /** The most bytes in one response. A larger row is split over several responses. */
  readonly answerBytes: number;
  /** How much is staged or installed in one transaction; at least one leaf. Larger: writers wait longer; smaller: more
   *  commits. */
  readonly stepBytes: number;
}

export function snapshotSizes({ snapshotPageBytes }: MemorySizes): SnapshotSizes {
  return { partBytes: 64 * MIB, answerBytes: snapshotPageBytes, stepBytes: MIB / 4 };
}

/** A peer first copies its rows to a file, which is slow for a large partition. The link to a dead peer closes much
 *  sooner than this. */
const OPEN_TIMEOUT_MS = 10 * 60_000;
const READ_TIMEOUT_MS = 30_000;
/** The target duration of a response. Larger responses lose more when the link breaks; smaller ones make the reader
 *  wait more often. */
const TARGET_RESPONSE_MS = 1_000;
const FIRST_BYTES = 2 ** 19;
/** A response of this size arrives within the timeout if the link carries 3 kB a second. */
const MIN_BYTES = 2 ** 16;
/** The most bytes of one record with all its siblings. No row here could hold more, either. */
const MAX_ROW_BYTES = 2 ** 29;

export interface ReadingOptions {
  readonly env: Pick<Env, "clock" | "account">;
  readonly sizes: Pick<SnapshotSizes, "answerBytes">;
}

/** Reads a snapshot that a peer serves, from start to end. */
export class SnapshotReader {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #account: MemoryAccount;
  readonly #maxBytes: number;
  readonly #opened: SnapshotOpened;
  #bytes: number;

  private constructor(link: Link, { env, sizes }: ReadingOptions, opened: SnapshotOpened) {
    this.#link = link;
    this.#clock = env.clock;
    this.#account = env.account;
    this.#maxBytes = sizes.answerBytes;
    this.#bytes = Math.min(FIRST_BYTES, this.#maxBytes);
    this.#opened = opened;
  }

  /** Rejects with LinkError if the peer can't serve the snapshot. */
  static async open(link: Link, options: ReadingOptions, request: SnapshotOpen): Promise<SnapshotReader> {
    const opened = await callRpc(link, SNAPSHOT_OPEN, request, OPEN_TIMEOUT_MS);
    return new SnapshotReader(link, options, opened);
  }

  get opened(): SnapshotOpened {
    return this.#opened;
  }

  /** Yields the rows in slot order, and prefetches the next response while the caller works. The snapshot is closed
   *  even if reading fails, because a peer serves only a few snapshots at a time, and other nodes may be waiting. */
  async *rows(): AsyncGenerator<readonly WireRow[]> {
    const claim = this.#account.claim("replication");
    try {
      let next = this.#read(0);
      for (let offset = 0; offset < this.#opened.rows;) {
        const rows = await next;
        if (rows.length === 0) throw new InputError("bad-copy", "the peer's snapshot is truncated");
        offset += rows.length;
        // The caller decodes these rows, and encodes them again. The next response arrives meanwhile.
        claim.resize(3 * sumOfBodies(rows) + this.#bytes);
        if (offset < this.#opened.rows) next = this.#read(offset);
        yield rows;
      }
    } finally {
      claim.release();
      this.close();
    }
  }

  /** All rows at once, for a snapshot that fits in memory. */
  async all(): Promise<WireRow[]> {
    const all: WireRow[] = [];
    for await (const rows of this.rows()) for (const row of rows) all.push(row);
    return all;
  }

  /** Asks the peer to close the snapshot, without waiting for the response. If the link broke, the peer closes it after
   *  a timeout. */
  close(): void {
    callRpc(this.#link, SNAPSHOT_CLOSE, { id: this.#opened.id }, READ_TIMEOUT_MS).catch(() => {});
  }

  #read(offset: number): Promise<readonly WireRow[]> {
    const reading = this.#opened.rows === 0 ? Promise.resolve([]) : this.#readCompleteRows(offset);
    reading.catch(() => {}); // reported when it is awaited, if it ever is
    return reading;
  }

  async #readCompleteRows(offset: number): Promise<readonly WireRow[]> {
    const { rows, left } = await this.#requestPage(offset, 0);
    const [first] = rows;
    if (!first || left === undefined) return rows;
    const pieces = [first.body];
    let skip = first.body.length;
    for (let more = left; more > 0;) {
      const response = await this.#requestPage(offset, skip);
      const piece = response.rows[0]?.body;
      if (!piece || piece.length === 0 || skip > MAX_ROW_BYTES)
        throw new InputError("bad-copy", `record ${first.bucket}/${first.key} is truncated or too large`);
      pieces.push(piece);
      skip += piece.length;
      more = response.left ?? 0;
    }
    return [{ ...first, body: concatBytes(pieces) }];
  }

  async #requestPage(offset: number, skip: number): Promise<SnapshotRows> {
    this.#bytes = stepWeight(this.#account, "replication", this.#bytes);
    const body = { id: this.#opened.id, offset, maxBytes: this.#bytes, skip };
    const sentMs = this.#clock.monotonicMs();
    const response = await callRpc(this.#link, SNAPSHOT_READ, body, READ_TIMEOUT_MS);
    const tookMs = this.#clock.monotonicMs() - sentMs;
    if (tookMs < TARGET_RESPONSE_MS / 2) this.#bytes = Math.min(this.#maxBytes, 2 * this.#bytes);
    if (tookMs > 2 * TARGET_RESPONSE_MS) this.#bytes = Math.max(Math.min(MIN_BYTES, this.#maxBytes), this.#bytes / 2);
    return response;
  }
}
