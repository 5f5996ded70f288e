import type { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { PartitionSeen, RetiredActors } from "../../replica/api.ts";
import { withoutStamp } from "./follower-sessions.ts";
import { joinSeen } from "./join-seen.ts";
import { MAX_TOKEN_CHARS, Signer, type SigningKey, VERSION } from "./signer.ts";
import {
  BAD_SESSION,
  canAbbreviate,
  type Entries,
  isSummaryOfAnyShard,
  readAbbreviated,
  readSeen,
  renumber,
  renumbered,
  SHARD_PARTITIONS,
  writeAbbreviated,
  writeOneSeen,
  writeSeen,
} from "./vector-codec.ts";

// Session tokens (`Starling-Session`): the writes that a client has made or seen, as a vector for each partition.

/** An entry of a vector takes at least two bytes. */
export const MAX_TOKEN_ENTRIES: number = (MAX_TOKEN_CHARS * 3) / 8;

/** Session tokens that one request may send: a client that sent this many requests in parallel can build on all of their responses.
 *  All of them fit `limits.header_bytes`. */
export const MAX_SESSIONS = 16;

/** The version of a session token that names runs by their random bytes. */
const VERSION_ABBREVIATED = 3;

export class SessionTokens {
  readonly #signer: Signer;
  readonly #endedRuns: RetiredActors;
  /** The number of this replica's first partition in tokens. */
  readonly #base: number;
  readonly #lastSessions = new Map<number, { readonly vector: VersionVector; readonly token: string | null }>();

  constructor(key: SigningKey, endedRuns: RetiredActors, base: number) {
    this.#signer = new Signer(key, "session", BAD_SESSION);
    this.#endedRuns = endedRuns;
    this.#base = base;
  }

  /** The token of a session that begins with this read. Between two writes all readers of a partition get the same token. */
  first(seen: PartitionSeen): string | null {
    const last = this.#lastSessions.get(seen.partition);
    if (last?.vector.equals(seen.vector)) return last.token;
    const token = this.issue([seen]);
    this.#lastSessions.set(seen.partition, { vector: seen.vector.copy(), token });
    return token;
  }

  /** A token for what a session has seen. It leaves out ended runs, because nobody need wait for them. Null if it is too long. */
  issue(seen: readonly PartitionSeen[]): string | null {
    if (this.#hasTooManyRuns(seen)) return null;
    const token = this.#signer.draft("");
    const out = token.out.u8(VERSION);
    const only = seen.length === 1 ? seen[0] : undefined;
    if (only && !isSummaryOfAnyShard(only))
      writeOneSeen(out, renumber(only.partition, this.#base), this.#unended(only));
    else
      writeSeen(
        out,
        renumbered(seen, this.#base),
        seen.map((partitionSeen) => this.#unended(partitionSeen)),
      );
    return this.#signer.signIfFits(token, MAX_TOKEN_CHARS);
  }

  /** Like `issue`, but a fifth of the size, for a session that has seen many writers. */
  abbreviated(seen: readonly PartitionSeen[]): string | null {
    if (this.#hasTooManyRuns(seen)) return null;
    const vectors = seen.map((partitionSeen) => this.#unended(partitionSeen));
    if (!canAbbreviate(vectors)) return null;
    const token = this.#signer.draft("");
    writeAbbreviated(token.out.u8(VERSION_ABBREVIATED), renumbered(seen, this.#base), vectors);
    return this.#signer.signIfFits(token, MAX_TOKEN_CHARS);
  }

  /** Spares writing a token that can't fit. */
  #hasTooManyRuns(seen: readonly PartitionSeen[]): boolean {
    let entries = 0;
    return seen.some(({ partition, vector }) => {
      entries += partition < SHARD_PARTITIONS ? this.#endedRuns.unendedAtLeast(vector) : vector.size;
      return entries > MAX_TOKEN_ENTRIES;
    });
  }

  /** A run that has ended here may still have entries in flight in another replica. */
  #unended({ partition, vector }: PartitionSeen): Entries {
    return partition < SHARD_PARTITIONS ? this.#endedRuns.unended(vector) : vector.entries();
  }

  /** Joins what all session tokens of a list have seen: a client that sent parallel requests has one token from each response. */
  openList(list: string): PartitionSeen[] {
    if (!list.includes(",")) return this.open(list);
    const tokens = new Set(list.split(",").map((token) => token.trim()));
    tokens.delete("");
    if (tokens.size === 0 || tokens.size > MAX_SESSIONS)
      throw new InputError(
        "bad-session",
        `Starling-Session must be a list of 1 to ${MAX_SESSIONS} tokens, not ${tokens.size}`,
      );
    return joinSeen([...tokens].flatMap((token) => this.open(token)));
  }

  open(text: string): PartitionSeen[] {
    const { version, input } = this.#signer.verify("", withoutStamp(text), MAX_TOKEN_CHARS);
    if (version !== VERSION && version !== VERSION_ABBREVIATED) throw this.#signer.refusal();
    const seen = version === VERSION ? readSeen(input) : readAbbreviated(input);
    input.end();
    return renumbered(seen, this.#base);
  }
}
