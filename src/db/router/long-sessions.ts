import { VersionVector } from "../../../crdt/index.ts";
import { EVERYWHERE, type Shard, shardNumbered } from "../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../cluster/placement/shards/held-shard.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { isSummary, levelOf, type PartitionSeen, randomOfActor, Unavailable } from "../../replica/api.ts";
import { within } from "../../runtime/async/timeout.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { orLast, sessionText, trimmedText } from "../consistency/session.ts";
import type { LocalShard } from "../local-shard.ts";
import { restamped } from "../tokens/follower-sessions.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import {
  byShardNumber,
  decodeSeen,
  encodeSeen,
  isSummaryOfAnyShard,
  renumbered,
  SHARD_PARTITIONS,
} from "../tokens/vector-codec.ts";

// Keeps session tokens short by dropping *settled* writes, which every holder of their shard has. Only a holder knows which writes these
// are, and a session that spans many shards seldom returns to the same one. So the node that receives a request queries the holders.

const KIND = "settled";
/** A session up to this length is left alone. From a longer one, a node drops what its own shards know to be settled. The node that took a
 *  write knows that first, so a client that rotates among the holders carries about one write per node. */
const TINY_CHARS = 120;
/** If a session is still longer than this, the holders are queried, and the next request to this node benefits from their responses. */
export const SHORT_CHARS = 400;
/** Above this length, the session in the response might not fit one token, so the request waits until the holders have responded. */
const LONG_CHARS = 520;
/** Above this length, the session in the response might not fit a list of tokens, so the request waits until the writes have spread. */
const FULL_CHARS = 2_200;
/** The longest total time that a request waits for this. It then continues with the session as it is. */
export const WAIT_MS = 1_000;
/** How long a holder waits for the other holders. */
const HOLDER_MS = 600;
/** While one of a shard's holders is down, no new write becomes settled, so the shard is queried only this often. */
const PAUSE_MS = 2_000;
/** Entries of vectors that a node remembers as settled. */
const KNOWN_ENTRIES = 2 ** 15;
const ALL = present(levelOf("all"), "it is a level");

/** The entries that some holder is still missing. `isStuck`: a holder is unreachable. */
interface Unsettled {
  readonly left: readonly PartitionSeen[];
  readonly isStuck: boolean;
}

export class LongSessions {
  readonly #local: LocalShard;
  /** By the number that a partition has in tokens. */
  readonly #settled = new LruMap<number, VersionVector>(KNOWN_ENTRIES);
  /** By shard number: the time before which the shard is not queried (monotonic). */
  readonly #pausedUntilMs = new Map<number, number>();

  constructor(local: LocalShard) {
    this.#local = local;
    local.placement?.shardRpc.serve(KIND, async (held, channel, { head, bytes }) => {
      const { left, isStuck } = await unsettledAt(held, decodeSeen(bytes ?? EMPTY_BYTES), head === true);
      channel.send({ head: isStuck, bytes: encodeSeen(left), isLast: true });
    });
  }

  /** The session without its settled part. Null if the session is short, absent or malformed. */
  shortened(session: string | undefined): Promise<string> | null {
    if (session === undefined || session.length <= TINY_CHARS || !this.#local.plane.state?.homes.size) return null;
    try {
      return this.#shorten(this.#local.tokens.sessions.openList(session)).then((text) =>
        text === null ? session : restamped(this.#local, text, session),
      );
    } catch (error) {
      if (error instanceof InputError) return null; // the operation refuses it
      throw error;
    }
  }

  /** The session after a response from many shards. If it would be too long, waits briefly until its writes have spread. Null if it is
   *  too long even then. */
  async after(before: readonly PartitionSeen[], now: readonly PartitionSeen[]): Promise<string | null> {
    const { tokens } = this.#local;
    const textOf = (seen: readonly PartitionSeen[]): string | null =>
      tokens.sessions.issue(seen) ?? trimmedText(this.#local, seen);
    const seen = joinSeen([...before, ...now]);
    const text = textOf(seen);
    if (text !== null) return text;
    await this.#queryHolders(this.#withoutSettled(seen), true);
    return textOf(this.#withoutSettled(seen));
  }

  async #shorten(seen: readonly PartitionSeen[]): Promise<string | null> {
    const left = this.#withoutSettled(seen);
    const text = sessionText(this.#local, orLast(left, seen));
    const chars = text?.length ?? Number.POSITIVE_INFINITY;
    if (chars <= SHORT_CHARS) return text;
    const query = this.#queryHolders(left, chars > FULL_CHARS);
    if (chars <= LONG_CHARS) return text;
    await query;
    return sessionText(this.#local, orLast(this.#withoutSettled(left), seen));
  }

  /** Leaves out what is known to be settled, and the shards of homes that were removed. */
  #withoutSettled(seen: readonly PartitionSeen[]): PartitionSeen[] {
    const { plane, replica, placement } = this.#local;
    const isGone = (number: number): boolean =>
      plane.state !== null && number <= (plane.state.sharding?.made ?? 0) && !shardNumbered(plane.state, number);
    const unsettledHere = (entry: PartitionSeen): PartitionSeen[] => {
      const number = Math.floor(entry.partition / SHARD_PARTITIONS);
      const held = number === EVERYWHERE.number ? replica : placement?.shards.find(number)?.replica;
      const base = number * SHARD_PARTITIONS;
      return held ? renumbered(held.notEverywhere(renumbered([entry], base)), base) : [entry];
    };
    return seen.flatMap(unsettledHere).flatMap(({ partition, vector }) => {
      const beyond = vector.beyond(this.#settled.get(partition) ?? new VersionVector());
      if (beyond.size === 0 || isGone(Math.floor(partition / SHARD_PARTITIONS))) return [];
      return [{ partition, vector: isSummaryOfAnyShard({ partition, vector }) ? vector : beyond }];
    });
  }

  /** Resolves when the holders have responded, or after WAIT_MS. Late responses still help later requests. Never rejects. */
  async #queryHolders(seen: readonly PartitionSeen[], waits: boolean): Promise<void> {
    const { env, plane } = this.#local;
    const open = new Set<number>();
    const queries = [...byShardNumber(seen)].map(async ([number, shardSeen]) => {
      const shard = plane.state && shardNumbered(plane.state, number);
      if (!shard || shard === EVERYWHERE || (this.#pausedUntilMs.get(number) ?? 0) > env.clock.monotonicMs()) return;
      this.#pausedUntilMs.delete(number);
      open.add(number);
      const { left, isStuck } = await this.#queryHolder(shard, shardSeen, waits).catch((error: unknown) => {
        const isKnown = error instanceof Unavailable || error instanceof LinkError || error instanceof InputError;
        if (!isKnown) env.log.error("http.failed", { shard: shard.name, failure: String(error) });
        return { left: shardSeen, isStuck: true };
      });
      open.delete(number);
      this.#learn(shardSeen, left);
      if (isStuck) this.#pause(number);
    });
    const responded = Promise.all(queries).then(() => {});
    await within(env, WAIT_MS, responded);
    for (const number of open) this.#pause(number);
  }

  #pause(number: number): void {
    this.#pausedUntilMs.set(number, this.#local.env.clock.monotonicMs() + PAUSE_MS);
  }

  async #queryHolder(shard: Shard, seen: readonly PartitionSeen[], waits: boolean): Promise<Unsettled> {
    const request = { kind: KIND, head: waits, bytes: encodeSeen(seen), isLast: true, mayRepeat: true };
    const reached = await present(this.#local.placement, "a node with homes has a placement").shardRpc.call(
      shard,
      request,
    );
    if (reached.here) return unsettledAt(reached.here, seen, waits);
    return { left: decodeSeen(reached.first.bytes ?? EMPTY_BYTES), isStuck: reached.first.head === true };
  }

  #learn(requested: readonly PartitionSeen[], left: readonly PartitionSeen[]): void {
    const unsettled = new Map(left.map(({ partition, vector }) => [partition, vector]));
    for (const { partition, vector } of requested) {
      // The holder names in full the runs that the session has abbreviated.
      const randoms = new Set(
        unsettled
          .get(partition)
          ?.entries()
          .map(([actor]) => randomOfActor(actor)),
      );
      const entries = vector.entries().filter(([actor]) => !randoms.has(randomOfActor(actor)));
      // Two vector summaries with one number have nothing in common.
      const before = isSummaryOfAnyShard({ partition, vector }) ? undefined : this.#settled.get(partition);
      const settled = before ?? new VersionVector();
      settled.join(new VersionVector(entries));
      this.#settled.set(partition, settled, 1 + settled.size);
    }
  }
}

/** @param waits true if the holder should wait until the writes have spread; otherwise it only checks which holders have them */
async function unsettledAt(
  { replica, shard }: HeldShard,
  requested: readonly PartitionSeen[],
  waits: boolean,
): Promise<Unsettled> {
  const base = shard.number * SHARD_PARTITIONS;
  const seen = replica.notEverywhere(renumbered(requested, base));
  const isStuck = replica.readiness.peers().some(({ isUp }) => !isUp);
  const [summaries, vectors] = [seen.filter(isSummary), seen.filter((part) => !isSummary(part))];
  if (summaries.length > 0 && !isStuck) await replica.waitFor(summaries, 0);
  if (vectors.length > 0 && !isStuck)
    await (waits ? replica.durability.reach(vectors, ALL, HOLDER_MS) : replica.durability.refresh(vectors, HOLDER_MS));
  return { left: renumbered(replica.notEverywhere(seen), base), isStuck };
}
