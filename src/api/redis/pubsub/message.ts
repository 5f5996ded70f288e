import { Chunk } from "../output-queue.ts";
import { encodeReply, headOf } from "../replies.ts";
import type { Publication } from "./calls.ts";

// A published message as its subscribers get it. However many they are, it is encoded once, and counted once.

export class Message {
  readonly #publication: Publication;
  readonly #count: (bytes: number) => void;
  /** The channel and the text, which are the same for all subscriptions and both versions of RESP. */
  #body: Chunk | undefined;

  /** @param count as for a Chunk */
  constructor(publication: Publication, count: (bytes: number) => void) {
    this.#publication = publication;
    this.#count = count;
  }

  /** @param first the words before the channel, such as `pmessage` and the pattern */
  pushOf(first: readonly string[]): Push {
    const [, channel, text] = this.#publication;
    const encoded: Partial<Record<2 | 3, readonly Chunk[]>> = {};
    const encode = (version: 2 | 3): readonly Chunk[] => {
      const wordsOf = (words: readonly string[]): string => words.map((word) => encodeReply(word, version)).join("");
      this.#body ??= new Chunk(wordsOf([channel, text]), this.#count);
      return [
        new Chunk(headOf({ push: [...first, channel, text] }, version) + wordsOf(first), this.#count),
        this.#body,
      ];
    };
    return (version) => (encoded[version] ??= encode(version));
  }
}

/** Returns a message's bytes for the subscribers of one channel or pattern. */
export type Push = (version: 2 | 3) => readonly Chunk[];
