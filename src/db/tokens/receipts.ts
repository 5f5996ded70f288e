import type { PartitionSeen } from "../../replica/api.ts";
import { Signer, type SigningKey, VERSION } from "./signer.ts";
import { readSeen, renumbered, writeSeen } from "./vector-codec.ts";

// Receipts: tokens with which a client asks how far its writes have been replicated.

/** The longest receipt, which is part of a URL's path. A batch that writes to all partitions takes a third of this. */
const MAX_RECEIPT_CHARS = 2_048;

const BAD_RECEIPT = "this receipt was not issued by this cluster: copy it unchanged from the response to the write";

export class ReceiptTokens {
  readonly #signer: Signer;
  /** The number of this replica's first partition in tokens. */
  readonly #base: number;

  constructor(key: SigningKey, base: number) {
    this.#signer = new Signer(key, "receipt", BAD_RECEIPT);
    this.#base = base;
  }

  /** A token for writes made at `atMs`: it names what an owner must have. Null if it is too long. */
  issue(wrote: readonly PartitionSeen[], atMs: number): string | null {
    if (wrote.some(({ vector }) => vector.size > MAX_RECEIPT_CHARS)) return null;
    const token = this.#signer.draft("");
    writeSeen(token.out.u8(VERSION), renumbered(wrote, this.#base));
    token.out.uint(Math.max(0, Math.floor(atMs)));
    return this.#signer.signIfFits(token, MAX_RECEIPT_CHARS);
  }

  open(text: string): { readonly wrote: PartitionSeen[]; readonly atMs: number } {
    const input = this.#signer.open("", text, MAX_RECEIPT_CHARS);
    const wrote = renumbered(readSeen(input), this.#base);
    const atMs = input.uint();
    input.end();
    return { wrote, atMs };
  }
}
