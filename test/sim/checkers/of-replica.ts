import type { Shard } from "../../../src/cluster/placement/shard-map.ts";
import { renumbered, SHARD_PARTITIONS } from "../../../src/db/tokens/vector-codec.ts";
import type { PartitionSeen } from "../../../src/replica/api.ts";
import type { RowKey } from "../../../src/storage/store.ts";
import type { History, Seen } from "./history.ts";
import type { Ledger } from "./ledger.ts";

/** The part of a history that one shard has answered, as that shard sees it: sessions have only its partitions, numbered from 0, and a write was made
 *  at the holder that has logged it, whichever node the client had asked. */
export function historyOfShard(
  { writes, reads }: History,
  shard: Shard,
  ledger: Pick<Ledger, "byTag">,
  isHere: (key: RowKey, reply: Seen | null, tag?: string) => boolean,
): History {
  const local = (session: readonly PartitionSeen[] | null): readonly PartitionSeen[] | null =>
    session &&
    renumbered(session, shard.number * SHARD_PARTITIONS).filter(({ partition }) => partition < SHARD_PARTITIONS);
  // The answer to one write is the context of later ones.
  const known = new Map<Seen, Seen>();
  const seenAt = (seen: Seen, node = seen.node): Seen => {
    const here = known.get(seen) ?? { ...seen, node, session: local(seen.session) };
    known.set(seen, here);
    return here;
  };
  return {
    writes: writes
      .filter(({ key, reply, tag }) => isHere(key, reply, tag))
      .map((attempt) => {
        const node = ledger.byTag.get(attempt.tag)?.[0]?.node ?? attempt.reply?.node ?? attempt.node;
        // The dots of a context from before a move mean nothing here. `Moved` checks what such a write removes.
        const isFromHere = (attempt.context?.firstShard ?? 0) === shard.number - shard.index;
        const [context, reply] = [
          attempt.context && (isFromHere ? seenAt(attempt.context) : { ...attempt.context, dots: null }),
          attempt.reply && seenAt(attempt.reply, node),
        ];
        return { ...attempt, node, context, reply, session: local(attempt.session) };
      }),
    reads: reads
      .filter(({ reply }) => isHere(reply.key, reply))
      .map((read) => ({ ...read, session: local(read.session), reply: seenAt(read.reply) })),
  };
}
