import { InputError } from "../../core/kernel/assert.ts";
import { Reader, utf8, Writer } from "../../core/kernel/bytes.ts";
import { fnv1a } from "../../core/kernel/hashing.ts";
import { type ActorId, parseActorId } from "../../core/kernel/ids.ts";
import type { Owner } from "../types/replica-set.ts";

// A watermark on the wire. It answers a ping, and says what its sender had committed then. It names only what has risen since the last
// one on the same link, so an idle node sends five bytes.
//
// It has exact seqs, and not one sum for the writer. So the receiver checks it against its own vectors, and it holds however the entries
// came: pushed, pulled partition by partition, or in a snapshot.

/** From this feature level on, all owners send watermarks. */
export const WATERMARKS_LEVEL = 4;

export interface Risen {
  readonly partition: number;
  readonly actor: ActorId;
  readonly seq: number;
}

export interface Watermark {
  /** `ownersHashOf` the owners that the sender knows. */
  readonly ownersHash: number;
  readonly risen: readonly Risen[];
}

export function ownersHashOf(owners: readonly Pick<Owner, "id">[]): number {
  const names = owners.map(({ id }) => id).sort();
  return fnv1a(utf8(names.join()));
}

/** Both ends of a link keep one. An entry names its actor only if that is not the actor of the entry before it. */
export class WatermarkCodec {
  #actor: ActorId | null = null;

  encode({ ownersHash, risen }: Watermark): Uint8Array {
    const out = new Writer().uint(ownersHash);
    for (const { partition, actor, seq } of risen) {
      out.uint(2 * partition + Number(actor !== this.#actor)).uint(seq);
      if (actor !== this.#actor) out.text(actor);
      this.#actor = actor;
    }
    return out.finish();
  }

  /** Throws InputError if the bytes are no watermark of so many partitions. */
  decode(bytes: Uint8Array, partitions: number): Watermark {
    const input = new Reader(bytes);
    const ownersHash = input.uint();
    const risen: Risen[] = [];
    while (input.left > 0) {
      const [head, seq] = [input.uint(), input.uint()];
      if (head % 2 === 1) this.#actor = parseActorId(input.text());
      const partition = Math.floor(head / 2);
      if (this.#actor === null || partition >= partitions)
        throw new InputError("bad-frame", "a watermark is malformed");
      risen.push({ partition, actor: this.#actor, seq });
    }
    return { ownersHash, risen };
  }
}
