import { InputError } from "../../kernel/assert.ts";
import { Reader, Writer } from "../../kernel/bytes.ts";
import { type NodeId, nodeOfActor, parseActorId } from "../../kernel/ids.ts";
import type { RunSeqs } from "../rows/run-table.ts";

// A watermark on the wire: what its writer had committed at one moment. It names only what has changed since the last
// one on the same link, so an idle node sends three bytes. watermarks.ts explains watermarks, with an example.
//
// It has the exact seqs of the writer's current run, not their sum. The receiver can therefore check it against its own
// vectors, and it holds however the entries arrived: pushed, relayed, pulled partition by partition, or in a snapshot.

export interface Watermark extends RunSeqs {
  /** A digest of the other entries that the writer vouches for (digests.ts). */
  readonly ownDigest: number;
  /** A digest of the writer's entries from all ended runs (digests.ts). */
  readonly pastDigest: number;
  /** The writer had all that any owner had written this long before. Null if it had no proof. */
  readonly lagMs: number | null;
}

export interface Heartbeat {
  readonly watermark: Watermark;
  /** How many of the receiver's own dots the sender has. 0 unless the sender gets them from a relay, and so
   *  acknowledges none. */
  readonly receivedDots: number;
}

const HAS = { actor: 1, ownDigest: 2, pastDigest: 4, lag: 8, receivedDots: 16 } as const;

/** Both ends of a link keep one for each writer. */
export class WatermarkCodec {
  readonly #writer: NodeId;
  readonly #partitions: number;
  #last: Heartbeat | null = null;

  constructor(writer: NodeId, partitions: number) {
    this.#writer = writer;
    this.#partitions = partitions;
  }

  encode(watermark: Watermark, receivedDots = 0): Uint8Array {
    const { actor, seqs, ownDigest, pastDigest, lagMs } = watermark;
    const previous = this.#last?.watermark.actor === actor ? this.#last : null;
    const has =
      (previous ? 0 : HAS.actor) |
      (ownDigest === previous?.watermark.ownDigest ? 0 : HAS.ownDigest) |
      (pastDigest === previous?.watermark.pastDigest ? 0 : HAS.pastDigest) |
      (lagMs === null ? 0 : HAS.lag) |
      (receivedDots === (previous?.receivedDots ?? 0) ? 0 : HAS.receivedDots);
    const out = new Writer().u8(has);
    if (has & HAS.actor) out.text(actor);
    if (has & HAS.ownDigest) out.uint(ownDigest);
    if (has & HAS.pastDigest) out.uint(pastDigest);
    if (lagMs !== null) out.uint(Math.ceil(lagMs));
    if (has & HAS.receivedDots) out.uint(receivedDots);
    const seqsBefore = previous?.watermark.seqs;
    if (seqs !== seqsBefore)
      for (let partition = 0; partition < seqs.length; partition++)
        if (seqs[partition] !== (seqsBefore?.[partition] ?? 0)) out.uint(partition).uint(seqs[partition] ?? 0);
    this.#last = { watermark, receivedDots };
    return out.finish();
  }

  /** Throws InputError if the bytes are not a watermark of this writer. */
  decode(bytes: Uint8Array): Heartbeat {
    const input = new Reader(bytes);
    const has = input.u8();
    const previous = has & HAS.actor ? null : this.#last;
    const actor = has & HAS.actor ? parseActorId(input.text()) : previous?.watermark.actor;
    const ownDigest = has & HAS.ownDigest ? input.uint() : previous?.watermark.ownDigest;
    const pastDigest = has & HAS.pastDigest ? input.uint() : previous?.watermark.pastDigest;
    if (!actor || nodeOfActor(actor) !== this.#writer || ownDigest === undefined || pastDigest === undefined)
      throw malformed();
    const lagMs = has & HAS.lag ? input.uint() : null;
    const receivedDots = has & HAS.receivedDots ? input.uint() : (previous?.receivedDots ?? 0);
    const seqs = readSeqs(input, previous?.watermark.seqs ?? new Array<number>(this.#partitions).fill(0));
    this.#last = { watermark: { actor, seqs, ownDigest, pastDigest, lagMs }, receivedDots };
    return this.#last;
  }
}

function readSeqs(input: Reader, previous: readonly number[]): readonly number[] {
  if (input.left === 0) return previous;
  const seqs = [...previous];
  while (input.left > 0) {
    const partition = input.uint();
    if (partition >= seqs.length) throw malformed();
    seqs[partition] = input.uint();
  }
  return seqs;
}

function malformed(): InputError {
  return new InputError("bad-frame", "a watermark is malformed");
}
