import type { Reader } from "../../kernel/bytes.ts";
import type { PartitionSeen, RetiredActors, RunsBefore } from "../../replica/api.ts";
import { Signer, type SigningKey, VERSION } from "./signer.ts";
import { readSeen, writeSeen } from "./vector-codec.ts";

// The bytes of change feed tokens. feed-token.ts and shard-positions.ts say what a token contains.

/** The longest feed token. It covers all partitions and has a header of its own. Many proxies reject longer headers. */
export const MAX_FEED_CHARS = 8_000;

/** The version of a feed token that covers ended runs: it begins with the point up to which the reader has seen all their writes.
 *  Only levels 3 and 4 have issued it. */
const VERSION_ENDED = 2;

const BAD_FEED = "since is not a change feed token of this cluster: leave it out to start over";

export class FeedTokens {
  readonly #signer: Signer;
  readonly #endedRuns: RetiredActors;

  constructor(key: SigningKey, endedRuns: RetiredActors) {
    this.#signer = new Signer(key, "feed", BAD_FEED);
    this.#endedRuns = endedRuns;
  }

  /** A token for the changes that a reader has received. Null if it is too long. */
  issue(facts: readonly PartitionSeen[]): string | null {
    const token = this.#signer.draft("");
    writeSeen(token.out.u8(VERSION), facts);
    return this.#signer.signIfFits(token, MAX_FEED_CHARS);
  }

  /** Reads a feed token. Ended runs about which this node isn't sure count as unseen: the reader may get some changes twice. */
  open(text: string): PartitionSeen[] {
    return this.read(text).seen;
  }

  /** @returns `isSure` is false if ended runs were left out */
  read(text: string): { readonly seen: PartitionSeen[]; readonly isSure: boolean } {
    const { version, input } = this.#signer.verify("", text, MAX_FEED_CHARS);
    if (version !== VERSION && version !== VERSION_ENDED) throw this.#signer.refusal();
    const fullySeen: RunsBefore[] = [];
    if (version === VERSION_ENDED)
      for (let left = input.count(3); left > 0; left--)
        fullySeen.push({ node: input.text(), beforeMs: input.uint(), edition: input.uint() });
    const ended = fullySeen.length === 0 ? [] : this.#endedRuns.whole(fullySeen);
    const seen = readSeen(input, ended);
    input.end();
    return { seen, isSure: ended !== null };
  }

  /** A token for a reader's positions in the shards of a home. Null if it is too long after `moreChars` characters are added. */
  issueForHome(places: Uint8Array, moreChars: number): string | null {
    const token = this.#signer.draft("home");
    token.out.u8(VERSION).raw(places);
    return this.#signer.signIfFits(token, MAX_FEED_CHARS - moreChars);
  }

  openForHome(text: string): Reader {
    return this.#signer.open("home", text, MAX_FEED_CHARS);
  }
}
