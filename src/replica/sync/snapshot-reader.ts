import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes } from "../../core/kernel/bytes.ts";
import type { Clock, Env } from "../../runtime/env/env.ts";
import type { Link } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import {
  COPY_CLOSE,
  COPY_OPEN,
  COPY_READ,
  type CopiedRows,
  type CopyOpen,
  type CopyOpened,
  type WireRow,
} from "./messages.ts";

// The client side of snapshot transfer: it reads the pages that snapshot/server.ts serves. The batch sizes of a transfer bound its memory.

const MIB = 2 ** 20;

/** How much of a copy is handled at a time. */
export interface SnapshotSizes {
  /** The size of one part on the sender's disk. More: the part stays there for longer; less: more snapshots. */
  readonly partBytes: number;
  /** The most bytes in one answer. A larger row comes in several answers. */
  readonly answerBytes: number;
  /** How much is staged, or adopted, in one transaction; at least one leaf. More: writers wait longer; less: more commits. */
  readonly stepBytes: number;
}

export const SNAPSHOT_SIZES: SnapshotSizes = { partBytes: 64 * MIB, answerBytes: 8 * MIB, stepBytes: MIB / 4 };

/** A peer first copies its rows to a file, which takes a while for a large partition. A peer that is gone closes its link much earlier. */
const OPEN_TIMEOUT_MS = 10 * 60_000;
const READ_TIMEOUT_MS = 30_000;
/** How long an answer should take. Larger answers lose more when the link breaks; with smaller ones the reader waits more often. */
const ANSWER_MS = 1_000;
const FIRST_BYTES = 2 ** 19;
/** An answer of this size arrives within the time-out if the link carries 3 kB a second. */
const MIN_BYTES = 2 ** 16;
/** The most bytes of one record with all its siblings. No row here could hold more, either. */
const MAX_ROW_BYTES = 2 ** 29;

export interface ReadingOptions {
  readonly env: Pick<Env, "clock">;
  readonly sizes: Pick<SnapshotSizes, "answerBytes">;
}

/** Reads a copy that a peer serves, from its beginning to its end. */
export class SnapshotReader {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #maxBytes: number;
  readonly #opened: CopyOpened;
  #bytes: number;

  private constructor(link: Link, { env, sizes }: ReadingOptions, opened: CopyOpened) {
    this.#link = link;
    this.#clock = env.clock;
    this.#maxBytes = sizes.answerBytes;
    this.#bytes = Math.min(FIRST_BYTES, this.#maxBytes);
    this.#opened = opened;
  }

  /** Rejects with LinkError if the peer can't serve the copy. */
  static async open(link: Link, options: ReadingOptions, asked: CopyOpen): Promise<SnapshotReader> {
    const opened = await callRpc(link, COPY_OPEN, asked, OPEN_TIMEOUT_MS);
    return new SnapshotReader(link, options, opened);
  }

  get opened(): CopyOpened {
    return this.#opened;
  }

  /** The rows in the order of their slots. The next answer is on its way while the caller uses the last one. The copy is closed even if
   *  it can't be read: a peer serves only a limited number of copies, and others wait. */
  async *rows(): AsyncGenerator<readonly WireRow[]> {
    try {
      let next = this.#read(0);
      for (let offset = 0; offset < this.#opened.rows; ) {
        const rows = await next;
        if (rows.length === 0) throw new InputError("bad-copy", "the peer's copy is cut short");
        offset += rows.length;
        if (offset < this.#opened.rows) next = this.#read(offset);
        yield rows;
      }
    } finally {
      this.close();
    }
  }

  /** All rows at once, for a copy that fits in memory. */
  async all(): Promise<WireRow[]> {
    const all: WireRow[] = [];
    for await (const rows of this.rows()) for (const row of rows) all.push(row);
    return all;
  }

  /** Tells the peer to close the copy, and doesn't wait for the answer. If the link broke, the peer closes the copy after a while. */
  close(): void {
    callRpc(this.#link, COPY_CLOSE, { id: this.#opened.id }, READ_TIMEOUT_MS).catch(() => {});
  }

  #read(offset: number): Promise<readonly WireRow[]> {
    const reading = this.#opened.rows === 0 ? Promise.resolve([]) : this.#readWhole(offset);
    reading.catch(() => {}); // told when it is awaited, if it ever is
    return reading;
  }

  async #readWhole(offset: number): Promise<readonly WireRow[]> {
    const { rows, left } = await this.#ask(offset, 0);
    const [first] = rows;
    if (!first || left === undefined) return rows;
    const pieces = [first.body];
    let skip = first.body.length;
    for (let more = left; more > 0; ) {
      const answer = await this.#ask(offset, skip);
      const piece = answer.rows[0]?.body;
      if (!piece || piece.length === 0 || skip > MAX_ROW_BYTES)
        throw new InputError("bad-copy", `record ${first.bucket}/${first.key} is cut short or has no end`);
      pieces.push(piece);
      skip += piece.length;
      more = answer.left ?? 0;
    }
    return [{ ...first, body: concatBytes(pieces) }];
  }

  async #ask(offset: number, skip: number): Promise<CopiedRows> {
    const body = { id: this.#opened.id, offset, maxBytes: this.#bytes, skip };
    const askedMs = this.#clock.monotonicMs();
    const answer = await callRpc(this.#link, COPY_READ, body, READ_TIMEOUT_MS);
    const tookMs = this.#clock.monotonicMs() - askedMs;
    if (tookMs < ANSWER_MS / 2) this.#bytes = Math.min(this.#maxBytes, 2 * this.#bytes);
    if (tookMs > 2 * ANSWER_MS) this.#bytes = Math.max(Math.min(MIN_BYTES, this.#maxBytes), this.#bytes / 2);
    return answer;
  }
}
